package frameworks

import (
	"bufio"
	"bytes"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"

	"github.com/gofiber/fiber/v2"

	"github.com/rlstore/rlstore/client/rlhttp"
)

func inFiber(limit func(http.Handler) http.Handler) fiber.Handler {
	return func(c *fiber.Ctx) error {
		// The client may keep a key, but Fiber reuses its strings. So this makes a copy.
		r, err := http.ReadRequest(bufio.NewReader(strings.NewReader(c.Request().Header.String())))
		if err != nil {
			return fiber.ErrBadRequest
		}
		r.RemoteAddr = c.Context().RemoteAddr().String()
		r.Body = io.NopCloser(bytes.NewReader(c.BodyRaw()))

		// The limits of a request act as one if they share a writer.
		answer, ok := c.Locals("rlstore").(*httptest.ResponseRecorder)
		if !ok {
			answer = httptest.NewRecorder()
			c.Locals("rlstore", answer)
		}
		passed := false
		limit(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			passed = true
			err = c.Next()
			report, isNeeded := rlhttp.StatusReporter(w)
			if err != nil && isNeeded {
				err = c.App().ErrorHandler(c, err) // sets the status
			}
			if err == nil {
				report(c.Response().StatusCode())
			}
		})).ServeHTTP(answer, r.WithContext(c.UserContext()))

		for name, values := range answer.Header() {
			c.Set(name, strings.Join(values, ", "))
			delete(answer.Header(), name)
		}
		if !passed {
			return c.Status(answer.Code).Send(answer.Body.Bytes())
		}
		return err
	}
}
