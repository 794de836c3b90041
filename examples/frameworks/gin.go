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
			hasFailed := len(c.Errors) > 0 || c.IsAborted()
			if !hasFailed || c.Writer.Written() || c.Writer.Status() >= 300 {
				report(c.Writer.Status())
			}
		})).ServeHTTP(c.Writer, c.Request)
		if !passed {
			c.Abort()
		}
	}
}
