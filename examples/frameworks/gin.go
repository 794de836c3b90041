package frameworks

import (
	"net/http"

	"github.com/gin-gonic/gin"

	"github.com/rlstore/rlstore/client/rlhttp"
)

func inGin(limit func(http.Handler) http.Handler) gin.HandlerFunc {
	return func(c *gin.Context) {
		passed := false
		limit(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			passed = true
			c.Request = r
			c.Next()
			report := rlhttp.StatusReporter(w)
			status := c.Writer.Status() // 200 is also gin's default, which an outer middleware may still replace
			hasFailed := len(c.Errors) > 0 || c.IsAborted()
			statesSuccess := status != http.StatusOK && !hasFailed
			if c.Writer.Written() || status >= 300 || statesSuccess {
				report(status)
			}
		})).ServeHTTP(c.Writer, c.Request)
		if !passed {
			c.Abort()
		}
	}
}
