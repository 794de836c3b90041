package dashboard

import (
	"net/http"
	"net/url"
	"path"
	"strings"

	"github.com/rlstore/rlstore/api"
)

// The cookie holds the token itself, so nodes need no sessions, and revoking the token ends the login.
const cookieName = "rlstore_token"

func newCookie(r *http.Request, secret string) *http.Cookie {
	return &http.Cookie{
		Name: cookieName, Value: url.QueryEscape(secret), Path: "/ui/", HttpOnly: true, SameSite: http.SameSiteLaxMode,
		Secure: r.TLS != nil || strings.HasPrefix(r.Header.Get("Origin"), "https://"), // a proxy may terminate TLS
	}
}

func (d *dashboard) login(w http.ResponseWriter, r *http.Request) {
	req := &pageRequest{Request: r, Page: "login", api: d.api, secret: strings.TrimSpace(r.PostFormValue("token"))}
	if r.Method != http.MethodPost {
		d.render(w, req)
		return
	}
	if err := d.authorize(req); err != nil {
		req.Problem = api.AsProblem(err)
		d.render(w, req)
		return
	}
	next := url.URL{Path: "/ui/"} // built from parts, so that it can't lead to another site
	if u, err := url.Parse(r.FormValue("next")); err == nil && strings.HasPrefix(path.Clean(u.Path), "/ui/") {
		next.Path, next.RawQuery = path.Clean(u.Path), u.RawQuery
	}
	http.SetCookie(w, newCookie(r, req.secret))
	seeOther(w, r, next.String())
}

func logout(w http.ResponseWriter, r *http.Request) {
	c := newCookie(r, "")
	c.MaxAge = -1
	http.SetCookie(w, c)
	seeOther(w, r, "/ui/")
}
