package frameworks

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"connectrpc.com/connect/v2"
	"connectrpc.com/connect/v2/connecthttp"
	"connectrpc.com/connect/v2/connectproto"
	"github.com/danielgtaylor/huma/v2"
	"github.com/danielgtaylor/huma/v2/adapters/humago"
	"github.com/gin-contrib/gzip"
	"github.com/gin-gonic/gin"
	"github.com/go-chi/chi/v5"
	chiware "github.com/go-chi/chi/v5/middleware"
	"github.com/gofiber/fiber/v2"
	"github.com/gofiber/fiber/v2/middleware/compress"
	fiberrecover "github.com/gofiber/fiber/v2/middleware/recover"
	echo4 "github.com/labstack/echo/v4"
	echo4ware "github.com/labstack/echo/v4/middleware"
	echo5 "github.com/labstack/echo/v5"
	echo5ware "github.com/labstack/echo/v5/middleware"
	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/protobuf/types/known/emptypb"
)

type middleware = func(http.Handler) http.Handler

// work is what a handler does. Each application handles its errors as the framework advises.
type work func() error

var errPassword = errors.New("wrong password")

func statusFor(err error) int {
	if errors.Is(err, errPassword) {
		return http.StatusUnauthorized
	}
	return http.StatusInternalServerError
}

// handledErrors counts the calls of the applications' error handlers.
var handledErrors atomic.Int64

type server interface {
	Serve(net.Listener) error
	Shutdown(context.Context) error
}

// answer is what a caller sees.
type answer struct {
	status int
	header http.Header
}

type framework struct {
	newServer func(site, failures middleware, do work) server
	call      func(c *http.Client, url string) answer
}

var frameworks = map[string]framework{
	"chi": {chiApp, post}, "gin": {ginApp, post}, "fiber": {fiberApp, post}, "huma": {humaApp, post},
	"echo4": {echo4App(false), post}, "echo4, with its Writer": {echo4App(true), post},
	"echo5": {echo5App(false), post}, "echo5, with only statuses": {echo5App(true), post},

	"connect":           {connectApp, connectCaller("Login")},
	"connect, gRPC":     {connectApp, connectCaller("Login", connecthttp.WithGRPC())},
	"connect, gRPC-Web": {connectApp, connectCaller("Login", connecthttp.WithGRPCWeb())},
	"connect, a stream": {connectApp, connectCaller("Stream")},
}

func post(c *http.Client, url string) answer {
	r, err := c.Post(url+"/login", "application/json", strings.NewReader(`"ann"`))
	if err != nil {
		return answer{}
	}
	defer r.Body.Close()
	if _, err := io.ReadAll(r.Body); err != nil {
		return answer{}
	}
	return answer{r.StatusCode, r.Header}
}

func chiApp(site, failures middleware, do work) server {
	login := func(w http.ResponseWriter, _ *http.Request) {
		if err := do(); err != nil {
			http.Error(w, err.Error(), statusFor(err))
		}
	}
	router := chi.NewRouter()
	router.Use(chiware.Recoverer, chiware.Compress(5))
	router.Use(site)
	router.With(failures).Post("/login", login)
	return &http.Server{Handler: router}
}

func ginApp(site, failures middleware, do work) server {
	login := func(c *gin.Context) {
		switch err := do(); err {
		case nil:
			c.JSON(http.StatusOK, "welcome")
		case errPassword:
			c.Error(err)
		default:
			c.Status(http.StatusInternalServerError)
			c.Error(err)
		}
	}
	gin.SetMode(gin.ReleaseMode)
	router := gin.New()
	router.Use(gzip.Gzip(gzip.BestSpeed), gin.RecoveryWithWriter(io.Discard), func(c *gin.Context) {
		c.Next()
		if err := c.Errors.Last(); err != nil {
			c.JSON(statusFor(err), err.Error())
		}
	})
	router.Use(inGin(site))
	router.POST("/login", inGin(failures), login)
	return &http.Server{Handler: router}
}

func echo4App(usesWriter bool) func(site, failures middleware, do work) server {
	return func(site, failures middleware, do work) server {
		login := func(c echo4.Context) error {
			err := do()
			if err != nil && usesWriter {
				http.Error(c.Response().Writer, err.Error(), statusFor(err))
				return nil
			}
			return err
		}
		router := echo4.New()
		router.Logger.SetOutput(io.Discard)
		router.HTTPErrorHandler = func(err error, c echo4.Context) {
			handledErrors.Add(1)
			c.JSON(statusFor(err), err.Error())
		}
		router.Use(echo4ware.Recover(), echo4ware.Gzip(), echo4ware.ContextTimeout(time.Minute))
		router.Use(inEcho4(site))
		router.POST("/login", login, inEcho4(failures))
		return &http.Server{Handler: router}
	}
}

func echo5App(setsStatus bool) func(site, failures middleware, do work) server {
	return func(site, failures middleware, do work) server {
		login := func(c *echo5.Context) error {
			err := do()
			if err != nil && setsStatus {
				return c.NoContent(statusFor(err))
			}
			return err
		}
		router := echo5.New()
		router.HTTPErrorHandler = func(c *echo5.Context, err error) {
			handledErrors.Add(1)
			c.JSON(statusFor(err), err.Error())
		}
		router.Use(echo5ware.Recover(), echo5ware.Gzip(), echo5ware.BodyDump(func(*echo5.Context, []byte, []byte, error) {}))
		router.Use(inEcho5(site))
		router.POST("/login", login, inEcho5(failures))
		return &http.Server{Handler: router}
	}
}

type fiberServer struct{ app *fiber.App }

func (s fiberServer) Serve(l net.Listener) error         { return s.app.Listener(l) }
func (s fiberServer) Shutdown(ctx context.Context) error { return s.app.ShutdownWithContext(ctx) }

func fiberApp(site, failures middleware, do work) server {
	login := func(*fiber.Ctx) error { return do() }
	handleError := func(c *fiber.Ctx, err error) error {
		handledErrors.Add(1)
		return c.SendStatus(statusFor(err))
	}
	app := fiber.New(fiber.Config{ErrorHandler: reportingErrors(handleError)})
	app.Use(fiberrecover.New(), compress.New())
	app.Use(inFiber(site))
	app.Post("/login", inFiber(failures), login)
	return fiberServer{app}
}

func humaApp(site, failures middleware, do work) server {
	type output struct{ Body string }
	login := func(context.Context, *struct{ Body string }) (*output, error) {
		err := do()
		if err == errPassword {
			err = huma.Error401Unauthorized(err.Error())
		}
		return &output{"welcome"}, err
	}
	mux := http.NewServeMux()
	api := humago.New(mux, huma.DefaultConfig("app", "1"))
	api.UseMiddleware(inHuma(site))
	huma.Post(api, "/login", login, func(o *huma.Operation) {
		o.Middlewares = append(o.Middlewares, inHuma(failures))
	})
	return &http.Server{Handler: chi.Chain(chiware.Recoverer, chiware.Compress(5)).Handler(mux)}
}

type empty = emptypb.Empty

var connectSpecs = map[string]connect.Spec{
	"Login":  {Procedure: "/a.B/Login"},
	"Stream": {Procedure: "/a.B/Stream", StreamType: connect.StreamTypeServer},
}

// connectMethod does what generated code would, for a method without arguments or results.
func connectMethod(spec connect.Spec, do func(context.Context) error) connect.Method {
	return connect.Method{Spec: spec, Handler: func(ctx context.Context, _ connect.Spec, s connect.ServerStream) error {
		if err := s.Receive(&empty{}); err != nil {
			return err
		}
		if err := do(ctx); err != nil {
			return err
		}
		return s.Send(&empty{})
	}}
}

func recovery(next connect.ServerFunc) connect.ServerFunc {
	return func(ctx context.Context, spec connect.Spec, stream connect.ServerStream) (err error) {
		defer func() {
			if recover() != nil {
				err = connect.NewError(connect.CodeInternal, "")
			}
		}()
		return next(ctx, spec, stream)
	}
}

func connectApp(site, failures middleware, do work) server {
	rpc := connect.NewServer(recovery, inConnect(site), inConnect(failures))
	for _, spec := range connectSpecs {
		rpc.Register(connectMethod(spec, func(context.Context) error {
			err := do()
			if err == errPassword {
				return connect.NewError(connect.CodeUnauthenticated, err.Error())
			}
			return err
		}))
	}
	mux := http.NewServeMux()
	connecthttp.Mount(mux, rpc)
	return &http.Server{Handler: mux}
}

func connectCaller(method string, options ...connecthttp.Option) func(*http.Client, string) answer {
	return func(h *http.Client, url string) answer {
		c := connect.NewClient(connecthttp.NewTransport(h, url, append(options, connecthttp.WithSendGzip())...))
		ctx, call := connect.NewClientContext(context.Background())
		var err error
		if method == "Login" {
			err = c.CallUnary(ctx, connectSpecs[method], &empty{}, &empty{})
		} else if stream, openErr := c.CallServerStream(ctx, connectSpecs[method], &empty{}); openErr != nil {
			return answer{}
		} else {
			defer stream.Close()
			for err == nil {
				err = stream.Receive(&empty{})
			}
		}
		failure, ok := errors.AsType[*connect.Error](err)
		if !ok || err == io.EOF {
			return answer{status: http.StatusOK}
		}
		header := http.Header{}
		maps.Insert(header, call.ResponseHeader().All())
		maps.Insert(header, call.ResponseTrailer().All())
		header.Del("Retry-After") // gRPC's clients look for a RetryInfo
		for _, detail := range failure.Details() {
			info, _ := connectproto.UnmarshalErrorDetail(detail)
			header.Set("Retry-After", fmt.Sprint(info.(*errdetails.RetryInfo).RetryDelay.Seconds))
		}
		return answer{statusOf(connect.NewError(failure.Code(), "")), header}
	}
}
