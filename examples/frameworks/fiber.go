package frameworks

import (
	"bytes"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"

	"github.com/gofiber/fiber/v2"

	"github.com/rlstore/rlstore/client/rlhttp"
)

func inFiber(limit func(http.Handler) http.Handler) fiber.Handler {
	return func(c *fiber.Ctx) (err error) {
		state, ok := c.Locals("rlstore").(*fiberState)
		if !ok {
			state = &fiberState{answer: httptest.NewRecorder()}
			c.Locals("rlstore", state)
		}
		passed := false
		limit(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			passed = true
			c.SetUserContext(r.Context())
			err = c.Next()
			if report := rlhttp.StatusReporter(w); err == nil {
				report(c.Response().StatusCode())
			} else {
				state.reports = append(state.reports, report)
			}
		})).ServeHTTP(state.answer, copyRequest(c))

		for name, values := range state.answer.Header() {
			c.Set(name, strings.Join(values, ", "))
		}
		clear(state.answer.Header())
		if !passed {
			return c.Status(state.answer.Code).Send(state.answer.Body.Bytes())
		}
		return err
	}
}

// fiberState is shared by all limits on a request, so that they can coordinate.
type fiberState struct {
	answer  *httptest.ResponseRecorder
	reports []func(status int)
}

// reportingErrors reports to the limits the status that the error handler chose.
func reportingErrors(handle fiber.ErrorHandler) fiber.ErrorHandler {
	return func(c *fiber.Ctx, err error) error {
		err = handle(c, err)
		if state, ok := c.Locals("rlstore").(*fiberState); ok && err == nil {
			for _, report := range state.reports {
				report(c.Response().StatusCode())
			}
		}
		return err
	}
}

// copyRequest copies every string, because Fiber reuses their memory and the client may retain a key.
func copyRequest(c *fiber.Ctx) *http.Request {
	uri := c.Request().URI()
	r := &http.Request{
		Method: strings.Clone(c.Method()), Host: string(uri.Host()), RemoteAddr: c.Context().RemoteAddr().String(),
		URL:    &url.URL{Path: strings.Clone(c.Path()), RawQuery: string(uri.QueryString())},
		Header: http.Header{}, Body: io.NopCloser(bytes.NewReader(c.BodyRaw())),
	}
	c.Request().Header.VisitAll(func(name, value []byte) { r.Header.Add(string(name), string(value)) })
	return r.WithContext(c.UserContext())
}
