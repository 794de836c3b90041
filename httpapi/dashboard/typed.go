package dashboard

import (
	"net/url"
	"strings"

	"github.com/rlstore/rlstore/api"
)

// correction is a key or a tag that the visitor has entered, and the one that the page shows instead.
type correction struct {
	Field, Typed string
	Kind, Shown  string
	ExactPage    string
}

// queryWithTyped returns the page's query with a copy of a field, which outlasts further redirects.
func (req *pageRequest) queryWithTyped(field string) url.Values {
	query := req.URL.Query()
	query.Del("address")
	if !query.Has("typed_" + field) {
		query.Set("typed_"+field, req.FormValue(field))
	}
	return query
}

// pageOfMeant returns the same page with a likelier key or tag in a field.
func (req *pageRequest) pageOfMeant(field, meant string) redirect {
	query := req.queryWithTyped(field)
	query.Set(field, meant)
	return redirect(req.URL.Path + "?" + query.Encode())
}

// pageOfCustomer returns the page of the customer that the visitor's key stands for.
func (req *pageRequest) pageOfCustomer(tag string) redirect {
	query := req.queryWithTyped("key")
	query.Del("key")
	query.Set("tag", tag)
	return redirect("/ui/customer?" + query.Encode())
}

// Corrections describes the redirects that have led to this page. It ignores a text that can't have led here, because
// anyone can write a link.
func (req *pageRequest) Corrections() (list []correction) {
	for _, field := range []string{"key", "tag"} {
		c := correction{Field: field, Typed: req.FormValue("typed_" + field), Kind: field, Shown: req.FormValue(field)}
		if field == "tag" {
			c.Typed = api.Tag(c.Typed)
		}
		path, query := req.URL.Path, req.URL.Query()
		if req.route == "customer" {
			c.Kind = "customer"
			c.Shown = req.FormValue("tag")
			query.Del("tag")
			if field == "key" {
				path = "/ui/key"
			}
		}
		if c.Typed == "" || c.Shown == "" || !strings.EqualFold(bareName(c.Typed), bareName(c.Shown)) {
			continue
		}
		query.Del("typed_key")
		query.Del("typed_tag")
		query.Set(field, c.Typed)
		query.Set("exact", "true")
		c.ExactPage = path + "?" + query.Encode()
		list = append(list, c)
		if req.route == "customer" { // a key can lead to a tag that is corrected in turn
			break
		}
	}
	return list
}

// bareName returns a key or a tag without the surrounding characters that a redirect may drop.
func bareName(text string) string { return trimPasted(strings.Trim(trimPasted(text), "{}*")) }
