package frameworks

import (
	"cmp"
	"context"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"time"

	"connectrpc.com/connect/v2"
	"connectrpc.com/connect/v2/connecthttp"
	"connectrpc.com/connect/v2/connectproto"
	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/rlstore/rlstore/client/rlhttp"
)

func inConnect(limit func(http.Handler) http.Handler) connect.ServerInterceptor {
	return func(next connect.ServerFunc) connect.ServerFunc {
		return func(ctx context.Context, spec connect.Spec, stream connect.ServerStream) error {
			call, _ := connect.CallInfoForServerContext(ctx)
			r, err := requestOf(ctx, spec, call)
			if err != nil {
				return err
			}
			answer := httptest.NewRecorder()
			passed := false
			limit(http.HandlerFunc(func(w http.ResponseWriter, inner *http.Request) {
				passed = true
				copyHeaders(call.ResponseHeader(), answer)
				err = next(inner.Context(), spec, stream)
				report := rlhttp.StatusReporter(w)
				hasDeadline := r.Header.Get("Connect-Timeout-Ms")+r.Header.Get("Grpc-Timeout") != ""
				if ctx.Err() == nil || !hasDeadline { // a user can force an error by setting a short deadline
					report(statusOf(err))
				}
			})).ServeHTTP(answer, r)
			if passed {
				return err
			}
			copyHeaders(call.ResponseHeader(), answer)
			return errorOf(answer)
		}
	}
}

type headerKey struct{ call *connect.CallInfo }

// requestOf gives all limits of a call the same header map, by which they recognize each other.
func requestOf(ctx context.Context, spec connect.Spec, call *connect.CallInfo) (*http.Request, error) {
	header, ok := ctx.Value(headerKey{call}).(http.Header)
	if !ok {
		header = http.Header{}
		ctx = context.WithValue(ctx, headerKey{call}, header)
	}
	maps.Insert(header, call.RequestHeader().All())
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, spec.Procedure, http.NoBody)
	if err != nil {
		return nil, err
	}
	r.Header = header
	r.RemoteAddr = call.PeerAddr
	return r, nil
}

func copyHeaders(to *connect.Header, answer *httptest.ResponseRecorder) {
	for name, values := range answer.Header() {
		if !strings.HasPrefix(name, "Content-") {
			to.SetValues(name, values)
		}
	}
}

// statusOf returns the status that err has in the Connect protocol.
func statusOf(err error) int {
	w := httptest.NewRecorder()
	if err != nil {
		connecthttp.NewErrorWriter().Write(w, &http.Request{Method: http.MethodPost}, err)
	}
	return w.Code
}

func errorOf(answer *httptest.ResponseRecorder) error {
	codes := map[int]connect.Code{
		400: connect.CodeInvalidArgument, 429: connect.CodeResourceExhausted,
		499: connect.CodeCanceled, 503: connect.CodeUnavailable,
	}
	err := connect.NewError(cmp.Or(codes[answer.Code], connect.CodeInternal), answer.Body.String())
	if wait, _ := time.ParseDuration(answer.Header().Get("Retry-After") + "s"); wait > 0 {
		detail, _ := connectproto.NewErrorDetail(&errdetails.RetryInfo{RetryDelay: durationpb.New(wait)})
		return err.WithDetail(detail)
	}
	return err
}
