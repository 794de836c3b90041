// Package dashboard serves the web pages at /ui/.
//
// The pages are clients of the HTTP API. They call its handler with the access token from the visitor's cookie, so
// they can show and change only what that token permits, and their changes appear in the audit log. The exception is
// key search, which reads usage directly, but only for the policies that the API lists for that token.
package dashboard

import (
	"bytes"
	"embed"
	"html/template"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/limiter/guard"
)

//go:embed static templates
var files embed.FS

type dashboard struct {
	api          http.Handler
	searchUsage  SearchUsage
	guard        *guard.Guard
	templates    *template.Template
	shortensKeys bool
}

const maxFormBytes = 16 << 10

// Wrap returns a handler that serves the dashboard alongside the API. If keyLength is not 0, pages show only
// that many characters of a key.
func Wrap(next http.Handler, search SearchUsage, g *guard.Guard, keyLength int) http.Handler {
	templates := template.Must(template.New("").Funcs(templateFuncs(keyLength)).ParseFS(files, "templates/*"))
	d := &dashboard{api: next, searchUsage: search, guard: g, templates: templates, shortensKeys: keyLength > 0}
	routes := http.NewServeMux()
	routes.Handle("GET /{$}", http.RedirectHandler("/ui/", http.StatusFound))
	routes.Handle("GET /ui/static/", http.StripPrefix("/ui", http.FileServerFS(files)))
	routes.Handle("GET /ui/{$}", d.page("overview", overviewPage))
	routes.Handle("GET /ui/policies", d.page("policies", policiesPage))
	routes.Handle("GET /ui/policies/{name...}", d.page("policy", policyPage))
	routes.Handle("GET /ui/usage", d.page("usage", usagePage))
	routes.Handle("GET /ui/usage.csv", d.page("usage", d.downloadUsage))
	routes.Handle("GET /ui/key", d.page("key", keyPage))
	routes.Handle("POST /ui/key", d.page("key", changeKey))
	routes.Handle("/ui/find", d.page("find", findPage))
	routes.Handle("GET /ui/customer", d.page("customer", customerPage))
	routes.Handle("POST /ui/customer", d.page("customer", changeCustomer))
	routes.Handle("GET /ui/search", d.page("search", searchPage))
	routes.Handle("GET /ui/denials", d.page("denials", denialsPage))
	routes.Handle("GET /ui/cluster", d.page("cluster", clusterPage))
	routes.HandleFunc("/ui/login", d.login)
	routes.HandleFunc("POST /ui/logout", logout)
	sameOrigin := http.NewCrossOriginProtection()
	sameOrigin.AddInsecureBypassPattern("POST /ui/find") // it only reads, like a link
	sameOrigin.SetDenyHandler(http.HandlerFunc(d.refuseOrigin))
	pages := http.MaxBytesHandler(sameOrigin.Handler(routes), maxFormBytes)

	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !wantsDashboard(r) {
			next.ServeHTTP(w, r)
			return
		}
		w.Header().Set("Content-Security-Policy", "default-src 'self'; frame-ancestors 'none'; base-uri 'none'")
		w.Header().Set("X-Content-Type-Options", "nosniff")
		w.Header().Set("Referrer-Policy", "same-origin")
		pages.ServeHTTP(w, r)
	})
}

// refuseOrigin explains a refused form. Without TLS, browsers send no Sec-Fetch-Site, so a proxy that replaces Host
// makes every form look like another site's.
func (d *dashboard) refuseOrigin(w http.ResponseWriter, r *http.Request) {
	d.render(w, &pageRequest{Request: r, Page: "error", Problem: api.NewProblem(api.Forbidden,
		"nothing was done, because the form came from %.100q, but this node was addressed as %.100q. If a proxy is in "+
			"front of it, make the proxy pass on the Host header; in nginx, add "+
			"'proxy_set_header Host $http_host;' beside proxy_pass",
		r.Header.Get("Origin"), r.Host)})
}

// wantsDashboard reports whether r asks for a page, or is a browser's request for the root.
func wantsDashboard(r *http.Request) bool {
	if r.URL.Path == "/" {
		return strings.Contains(r.Header.Get("Accept"), "text/html")
	}
	return r.URL.Path == "/ui" || strings.HasPrefix(r.URL.Path, "/ui/")
}

// redirect is what a page returns to send the browser to another page.
type redirect string

// page serves a template with the data from load.
func (d *dashboard) page(name string, load func(*pageRequest) (any, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		req := &pageRequest{Request: r, Page: name, api: d.api, searchUsage: d.searchUsage, response: w}
		req.route = name
		req.sawOutage = new(atomic.Bool)
		if c, err := r.Cookie(cookieName); err == nil {
			req.secret, _ = url.QueryUnescape(c.Value)
		}
		err := d.authorize(req)
		if err == nil {
			err = req.loadStatus() // every page says whether limits are enforced
		}
		if err == nil {
			req.Data, err = load(req)
		}
		to, redirected := req.Data.(redirect)
		_, done := req.Data.(responded)
		switch {
		case err != nil && api.AsProblem(err).Code == api.Unauthorized:
			seeOther(w, r, "/ui/login?next="+url.QueryEscape(r.URL.RequestURI()))
		case err != nil:
			req.Page, req.Problem = "error", api.AsProblem(err)
			d.render(w, req)
		case redirected:
			seeOther(w, r, string(to))
		case !done:
			d.render(w, req)
		}
	}
}

func seeOther(w http.ResponseWriter, r *http.Request, to string) {
	if r.Header.Get("HX-Request") != "" { // htmx would put the other page inside this one
		w.Header().Set("HX-Redirect", to)
		return
	}
	http.Redirect(w, r, to, http.StatusSeeOther)
}

func (d *dashboard) render(w http.ResponseWriter, req *pageRequest) {
	var page bytes.Buffer
	if err := d.templates.ExecuteTemplate(&page, req.Page+".html", req); err != nil {
		http.Error(w, "a bug in the dashboard: "+err.Error(), http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.Header().Set("Cache-Control", "no-store")
	if req.Problem != nil {
		w.WriteHeader(req.Problem.Status)
	}
	page.WriteTo(w) // fails only if the visitor has disconnected
}
