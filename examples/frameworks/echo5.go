package frameworks

import (
	"cmp"
	"net/http"

	"github.com/labstack/echo/v5"

	"github.com/rlstore/rlstore/client/rlhttp"
)

func inEcho5(limit func(http.Handler) http.Handler) echo.MiddlewareFunc {
	return func(next echo.HandlerFunc) echo.HandlerFunc {
		return func(c *echo.Context) error {
			response, err := echo.UnwrapResponse(c.Response())
			if err != nil {
				return err
			}
			limit(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				c.SetRequest(r)
				c.SetResponse(w) // otherwise the limit would miss a status that Gzip buffers
				err = next(c)
				report := rlhttp.StatusReporter(w)
				if err == nil || response.Committed {
					report(cmp.Or(response.Status, http.StatusOK))
				} else { // the error handler runs later
					response.Before(func() { report(response.Status) })
				}
			})).ServeHTTP(c.Response(), c.Request())
			return err
		}
	}
}
