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
	next := url.URL{Path: "/ui/"} // built from parts, so that it can't lead to another site
	if u, err := url.Parse(r.FormValue("next")); err == nil && strings.HasPrefix(path.Clean(u.Path), "/ui/") {
		next.Path, next.RawQuery = path.Clean(u.Path), u.RawQuery
	}
	switch {
	case r.Method == http.MethodPost:
		if err := d.authorize(req); err != nil {
			req.Problem = api.AsProblem(err)
			break
		}
		cookie := newCookie(r, req.secret)
		http.SetCookie(w, cookie)
		// Over plain HTTP, browsers drop a Secure cookie, but most make an exception for localhost.
		if cookie.Secure && strings.HasPrefix(r.Header.Get("Origin"), "http://") {
			seeOther(w, r, "/ui/login?check=cookie&next="+url.QueryEscape(next.String()))
			return
		}
		seeOther(w, r, next.String())
		return
	case r.FormValue("check") != "cookie":
	case len(r.CookiesNamed(cookieName)) > 0:
		seeOther(w, r, next.String())
		return
	default:
		req.Problem = api.NewProblem(api.Forbidden, "you are not logged in, because this node uses TLS and "+
			"your browser drops its cookie over plain HTTP. Open the dashboard with HTTPS, even through a proxy")
	}
	d.render(w, req)
}

func logout(w http.ResponseWriter, r *http.Request) {
	c := newCookie(r, "")
	c.MaxAge = -1
	http.SetCookie(w, c)
	seeOther(w, r, "/ui/")
}
