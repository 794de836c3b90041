package frameworks

import (
	"cmp"
	"net/http"

	"github.com/labstack/echo/v4"

	"github.com/rlstore/rlstore/client/rlhttp"
)

func inEcho4(limit func(http.Handler) http.Handler) echo.MiddlewareFunc {
	return func(next echo.HandlerFunc) echo.HandlerFunc {
		return func(c echo.Context) (err error) {
			response := c.Response()
			limit(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				c.SetRequest(r)
				c.SetResponse(echo.NewResponse(w, c.Echo())) // otherwise the limit would miss writes to its Writer
				err = next(c)
				report := rlhttp.StatusReporter(w)
				if err == nil || response.Committed {
					report(cmp.Or(response.Status, http.StatusOK))
				} else { // the error handler runs later
					response.Before(func() { report(response.Status) })
				}
			})).ServeHTTP(response, c.Request())
			return err
		}
	}
}
