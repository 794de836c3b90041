package dashboard

import (
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"strings"

	"github.com/rlstore/rlstore/api"
)

// form is a form that the visitor has submitted with a mistake. The zero value is a fresh form.
type form struct {
	Problem *api.Problem
	Force   string     // the value of force that overrules the problem
	field   string     // that has the mistake, or "" if no single one does
	values  url.Values // with those in the URL
}

// flagAdvice matches the parts of the API's refusals that only help in the CLI. For force, visitors have a button.
var flagAdvice = regexp.MustCompile(`(\. To make the change as written, use force)? \(--[^)]*\)`)

// formFields has the forms' fields for those API fields that have another name.
var formFields = map[string][]string{"ttl": {"expires", "duration"}, "expires_at": {"expires"}}

// fieldError returns a problem that belongs beside a field.
func fieldError(code api.Code, field, format string, args ...any) error {
	p := api.NewProblem(code, format, args...)
	p.Errors = []api.FieldError{{Path: field, Message: p.Detail}}
	return p
}

// withLimitField gives an error about one of o's limits the name of the form's field, such as rate.month.
func withLimitField(o *api.Override, err error) error {
	if err == nil {
		return nil
	}
	p := api.AsProblem(err)
	for _, e := range p.Errors {
		for i, l := range o.LimitFields {
			if field, ok := strings.CutPrefix(e.Path, fmt.Sprintf("limits[%d].", i)); ok {
				return fieldError(p.Code, fmt.Sprint(field, ".", l["name"]), "%s", e.Message)
			}
		}
	}
	return err
}

// reject makes the page show the submitted form again, with its input and the error.
func (req *pageRequest) reject(err error) {
	p := *api.AsProblem(err)
	name, _, _ := strings.Cut(p.Detail, " ") // as in "amount must be at least 1"
	if len(p.Errors) > 0 {
		name, p.Detail = p.Errors[0].Path, p.Errors[0].Message
	}
	p.Detail = flagAdvice.ReplaceAllString(p.Detail, "")
	if cause, _, ok := strings.Cut(p.Detail, "; to remove that first, run: "); ok {
		p.Detail = cause + "; remove that layer first"
	}
	req.Problem = &p
	req.rejected = form{Problem: &p, Force: "true", values: req.Form}
	if errors.As(err, new(question)) {
		req.rejected.Force = "dashboard"
	}
	for _, field := range append([]string{name}, formFields[name]...) {
		if req.PostForm.Has(field) {
			req.rejected.field = field
		}
	}
}

// Force returns the value of force that overrules the page's problem.
func (req *pageRequest) Force() string { return req.rejected.Force }

func (f form) isFor(b *bucket) bool {
	return f.values.Get("policy") == b.Name && (f.values.Get("anonymous") == "true") == b.Anonymous
}

// Form returns the bucket's form for an action.
func (b *bucket) Form(action string) form {
	if b.rejected.values.Get("action") != action {
		return form{}
	}
	return b.rejected
}

// Value returns what the visitor has entered in a field, or its initial value in a fresh form.
func (f form) Value(field string, initial any) any {
	if f.Problem == nil {
		return initial
	}
	return f.values.Get(field)
}

// At returns the problem if it belongs beside a field, or nil. The field "" stands for the whole form.
func (f form) At(field string) *api.Problem {
	if f.field != field {
		return nil
	}
	return f.Problem
}

// Action returns the action of the button that has submitted the form.
func (f form) Action() string { return f.values.Get("action") }
