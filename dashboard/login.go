package dashboard

import (
	"net/http"
	"net/url"
	"strings"

	"github.com/rlstore/rlstore/api"
)

// The cookie holds the token itself, so nodes need no sessions, and revoking the token ends the login.
const cookieName = "rlstore_token"

func cookie(r *http.Request, secret string) *http.Cookie {
	return &http.Cookie{
		Name: cookieName, Value: url.QueryEscape(secret), Path: "/ui/", HttpOnly: true, SameSite: http.SameSiteLaxMode,
		Secure: r.TLS != nil || strings.HasPrefix(r.Header.Get("Origin"), "https://"), // a proxy may terminate TLS
	}
}

func (d *dashboard) login(w http.ResponseWriter, r *http.Request) {
	v := &visit{Request: r, Page: "login", api: d.api, secret: strings.TrimSpace(r.PostFormValue("token"))}
	if r.Method != http.MethodPost {
		d.render(w, v)
		return
	}
	if err := v.identify(); err != nil {
		v.Problem = api.AsProblem(err)
		d.render(w, v)
		return
	}
	next := r.FormValue("next")
	if !strings.HasPrefix(next, "/ui/") || strings.Contains(next, `\`) {
		next = "/ui/"
	}
	http.SetCookie(w, cookie(r, v.secret))
	seeOther(w, r, next)
}

func logout(w http.ResponseWriter, r *http.Request) {
	c := cookie(r, "")
	c.MaxAge = -1
	http.SetCookie(w, c)
	seeOther(w, r, "/ui/")
}
