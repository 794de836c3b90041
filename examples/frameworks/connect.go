package frameworks

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/rlstore/rlstore/client/rlhttp"
)

type inConnect func(http.Handler) http.Handler

func (limit inConnect) WrapUnary(next connect.UnaryFunc) connect.UnaryFunc {
	return func(ctx context.Context, request connect.AnyRequest) (response connect.AnyResponse, err error) {
		call, _ := connect.CallInfoForHandlerContext(ctx)
		err = limit.run(ctx, call, func(ctx context.Context) error {
			response, err = next(ctx, request)
			return err
		})
		return response, err
	}
}

func (limit inConnect) WrapStreamingHandler(next connect.StreamingHandlerFunc) connect.StreamingHandlerFunc {
	return func(ctx context.Context, conn connect.StreamingHandlerConn) error {
		return limit.run(ctx, conn, func(ctx context.Context) error { return next(ctx, conn) })
	}
}

func (inConnect) WrapStreamingClient(next connect.StreamingClientFunc) connect.StreamingClientFunc {
	return next
}

type connectCall interface {
	Spec() connect.Spec
	Peer() connect.Peer
	RequestHeader() http.Header
	ResponseHeader() http.Header
}

func (limit inConnect) run(ctx context.Context, call connectCall, handler func(context.Context) error) error {
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, call.Spec().Procedure, http.NoBody)
	if err != nil {
		return err
	}
	r.Header = call.RequestHeader()
	r.RemoteAddr = call.Peer().Addr
	answer := httptest.NewRecorder()
	passed := false
	limit(http.HandlerFunc(func(w http.ResponseWriter, inner *http.Request) {
		passed = true
		maps.Copy(call.ResponseHeader(), answer.Header())
		err = handler(inner.Context())
		report := rlhttp.StatusReporter(w)
		hasDeadline := r.Header.Get("Connect-Timeout-Ms")+r.Header.Get("Grpc-Timeout") != ""
		if ctx.Err() == nil || !hasDeadline { // a user can force an error by setting a short deadline
			report(statusOf(err))
		}
	})).ServeHTTP(answer, r)
	if passed {
		return err
	}
	maps.DeleteFunc(answer.Header(), func(name string, _ []string) bool { return strings.HasPrefix(name, "Content-") })
	maps.Copy(call.ResponseHeader(), answer.Header())
	return errorOf(answer)
}

// statusOf returns the status that err has in the Connect protocol.
func statusOf(err error) int {
	w := httptest.NewRecorder()
	if err != nil {
		connect.NewErrorWriter().Write(w, &http.Request{Method: http.MethodPost}, err)
	}
	return w.Code
}

func errorOf(answer *httptest.ResponseRecorder) error {
	codes := map[int]connect.Code{
		400: connect.CodeInvalidArgument, 429: connect.CodeResourceExhausted,
		499: connect.CodeCanceled, 503: connect.CodeUnavailable,
	}
	err := connect.NewError(cmp.Or(codes[answer.Code], connect.CodeInternal), errors.New(answer.Body.String()))
	if wait, _ := time.ParseDuration(answer.Header().Get("Retry-After") + "s"); wait > 0 {
		detail, _ := connect.NewErrorDetail(&errdetails.RetryInfo{RetryDelay: durationpb.New(wait)})
		err.AddDetail(detail)
	}
	return err
}
