package httpapi

import (
	"crypto/rand"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestBodyWithoutLengthIsLimited(t *testing.T) {
	endless := httptest.NewRequest("POST", "/v1/take", rand.Reader)
	wantProblem(t, newTestNode(t).serve(endless, jsonType), api.PayloadTooLarge, "")
}

// Some clients, such as Python's http.client, send the whole body before they read the response.
func TestErrorsReachClientsThatSendTheWholeBodyFirst(t *testing.T) {
	node := newTestNode(t)
	const size = 13 << 20 // more than fits in the network buffers
	body := strings.Repeat("x", size)
	const take, length = "POST /v1/take HTTP/1.1\r\n" + jsonType, "\r\nContent-Length: 13631488"
	for name, tc := range map[string]struct{ head, body, status string }{
		"a length":       {take + length, body, "413"},
		"chunks":         {take + "\r\nTransfer-Encoding: chunked", "d00000\r\n" + body + "\r\n0\r\n\r\n", "413"},
		"no media type":  {"POST /v1/take HTTP/1.1" + length, body, "415"},
		"no such route":  {"POST /v1/nothing HTTP/1.1" + length, body, "404"},
		"another method": {"PUT /v1/take HTTP/1.1" + length, body, "405"},

		"a client that waits for the status": {take + "\r\nExpect: 100-continue" + length, "", "413"},
	} {
		t.Run(name, func(t *testing.T) {
			conn := dial(t, node.addr)
			_, err := io.WriteString(conn, tc.head+"\r\nHost: localhost\r\n\r\n"+tc.body)
			testutil.Must(t, err)
			answer := make([]byte, len("HTTP/1.1 413"))
			_, err = io.ReadFull(conn, answer)
			testutil.Must(t, err)
			testutil.Equal(t, "the answer", string(answer), "HTTP/1.1 "+tc.status)
		})
	}
}

func TestUnsupportedContentTypesAreRejected(t *testing.T) {
	node := newTestNode(t)
	const body = `{"policy":"api","key":"k"}`
	for _, tc := range []struct{ header, detail string }{
		{"", "no content type"},
		{"application/x-www-form-urlencoded", "-H 'Content-Type: application/json'"},
		{"text/plain", `"text/plain" is not supported`},
		{"application/json; charset=utf-16", "charset"},
		{"application/jsonx", "not supported"},
		{"/;;", "not supported"},
		{"application/yaml", "not supported"},
	} {
		r := node.do("POST", "/v1/take", body, "Content-Type: "+tc.header)
		wantProblem(t, r, api.UnsupportedMediaType, tc.detail)
	}
	wantProblem(t, node.post("/v1/take", body, "Content-Encoding: gzip"), api.UnsupportedMediaType, "gzip")
	wantProblem(t, node.do("PUT", "/v1/policies/new", body, "Content-Type: text/plain"),
		api.UnsupportedMediaType, "application/yaml")
	for _, supported := range []string{
		"application/json", "application/json; charset=utf-8", "Application/JSON;charset=UTF-8",
		"application/json;charset=utf8", `application/json; charset="UTF_8"`, "application/json; charset=US-ASCII",
		"application/json; charset=ISO-8859-1", "application/json;", "application/json; charset=",
	} {
		wantResponse(t, node.do("POST", "/v1/take", body, "Content-Type: "+supported), 200)
	}
}

func TestAKeyIsTheSameInEveryCharset(t *testing.T) {
	node := newTestNode(t)
	before := node.remaining("api", "zoë")
	const latin1 = "Content-Type: application/json; charset=ISO-8859-1"
	wantResponse(t, node.do("POST", "/v1/take", "{\"policy\":\"api\",\"key\":\"zo\xeb\"}", latin1), 200, "zoë")
	wantResponse(t, node.do("POST", "/v1/take", `{"policy":"api","key":"zoë"}`, latin1), 200, "zoë")
	wantResponse(t, node.post("/v1/take", "\ufeff"+`{"policy":"api","key":"zoë"}`), 200, "zoë")
	testutil.Equal(t, "what is left", node.remaining("api", "zoë"), before-3)
}

func TestAnEmptyBodyMayLookAsClientsSendIt(t *testing.T) {
	node := newTestNode(t)
	node.addPolicies(`{name: one, limits: [{algorithm: concurrency, max: 1}]}`)
	release := func(media, body string, length int64) int {
		permit := decodeInto[map[string]any](t, node.post("/v1/permits", `{"policy":"one","key":"k"}`))
		req, err := http.NewRequest("POST", fmt.Sprintf("http://%s/v1/permits/%s/release", node.addr, permit["permit_id"]),
			io.NopCloser(strings.NewReader(body)))
		testutil.Must(t, err)
		req.Header.Set("Content-Type", media)
		req.ContentLength = length
		resp, err := http.DefaultClient.Do(req)
		testutil.Must(t, err)
		resp.Body.Close()
		return resp.StatusCode
	}
	for _, media := range []string{"", "application/json", "application/x-www-form-urlencoded", "text/plain; charset=ISO-8859-1"} {
		for _, body := range []string{"", "\r\n", "null", "[]", `""`} {
			for _, length := range []int64{-1, int64(len(body))} {
				testutil.Equal(t, fmt.Sprintf("%q as %q, with the length %d", body, media, length), release(media, body, length), 200)
			}
		}
	}
	testutil.Equal(t, "a form", release("application/x-www-form-urlencoded", "a=b", -1), 415)
}

func TestEachLatin1ByteIsTheCodePointOfTheSameNumber(t *testing.T) {
	node := newTestNode(t)
	const latin1 = "Content-Type: application/json; charset=ISO-8859-1"
	for b := 0x80; b <= 0xff; b++ {
		body := `{"policy":"api","key":"k` + string([]byte{byte(b)}) + `"}`
		response := node.do("POST", "/v1/take", body, latin1)
		if b < 0xa0 { // Windows-1252 has letters here
			wantResponse(t, response, 400, fmt.Sprintf("control character %U", b))
		} else {
			wantResponse(t, response, 200, "k"+string(rune(b)))
		}
	}
}
