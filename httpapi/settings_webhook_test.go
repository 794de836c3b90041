package httpapi

import (
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
)

func TestOnlyAdminsSetTheWebhookURLAndSeeItsCredentials(t *testing.T) {
	const path, media, url = "/v1/cluster/settings", "Content-Type: " + api.MediaJSON, "http://ann:hush@hooks.invalid/in?t=hush"
	node := newAuthNode(t)
	admin, writer := node.createToken("ann", api.RoleAdmin), node.createToken("bob", api.RoleWrite)
	set := func(value, token string) response {
		return node.do("PUT", path, `{"webhook_url":"`+value+`"}`, media, token)
	}
	wantResponse(t, set(url, writer), 403)
	wantResponse(t, set(url, admin), 200, url)
	wantResponse(t, node.do("PUT", path, `{"bucket_memory":"2GiB","replication_factor":3}`, media, admin), 200, url)
	for _, bad := range []string{
		"", "hush", "ftp://a:hush@h", "http://", "http://a:hush", "http://h:99999", "http://h/a b", "http://a:1#hush@h",
		"http://h/" + strings.Repeat("hush", 600),
	} {
		got := set(bad, admin)
		wantProblem(t, got, api.InvalidRequest, "webhook_url")
		wantWithout(t, got, "hush")
	}
	wantResponse(t, node.get(path, admin), 200, url)
	wantResponse(t, node.get(path, writer), 200, `"http://xxxxx@hooks.invalid/xxxxx?xxxxx"`)
	// Settings that were read without the admin role can be sent back, but never replace the URL.
	wantResponse(t, set("http://xxxxx@hooks.invalid/xxxxx?xxxxx", admin), 200, url)
	wantProblem(t, set("http://other.invalid/xxxxx", admin), api.InvalidRequest, "redacted")
	wantResponse(t, node.get(path, admin), 200, url)
	const without = `{"bucket_memory":"2GiB","replication_factor":"3","auto_repair":"off"}`
	wantResponse(t, set("off", admin), 200, without)
	wantResponse(t, node.get(path, admin), 200, without)
}
