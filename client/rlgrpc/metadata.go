package rlgrpc

import (
	"context"
	"runtime"
	"strconv"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/rlstore/rlstore/internal/util/limitheader"
)

// limitMetadata is what all interceptors of a call say about its limits. gRPC retries a call only if its response has no
// header, so the metadata waits until something is about to be sent, or the call ends.
type limitMetadata struct {
	setHeader  func(metadata.MD) error
	setTrailer func(metadata.MD)

	mu      sync.Mutex
	pending metadata.MD // nil if there is none
}

type metadataKey struct{}

// metadataOf returns the metadata of a call. The first interceptor must set its functions, and call finish.
func metadataOf(ctx context.Context) (_ *limitMetadata, isFirst bool) {
	if m, ok := ctx.Value(metadataKey{}).(*limitMetadata); ok {
		return m, false
	}
	return new(limitMetadata), true
}

// describe makes the metadata describe a limit, if there is one. ratelimit-reset is the number of seconds until the
// bucket is full, or after a denial until the same call passes.
func (m *limitMetadata) describe(l *limitheader.Limit) {
	if l == nil {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.pending = metadata.Pairs(
		"ratelimit-limit", strconv.FormatInt(l.Burst, 10),
		"ratelimit-remaining", strconv.FormatInt(l.Remaining, 10),
		"ratelimit-reset", strconv.FormatInt(l.WaitSeconds(), 10))
}

// putInHeader adds the pending metadata to the header. It stays pending if the header has been sent.
func (m *limitMetadata) putInHeader() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.pending != nil && m.setHeader(m.pending) == nil {
		m.pending = nil
	}
}

// finish places the metadata of a call that ends with err.
func (m *limitMetadata) finish(err error) {
	if err == nil {
		m.putInHeader()
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.pending != nil {
		m.setTrailer(m.pending)
		m.pending = nil
	}
}

// in returns the context for the next interceptor or the handler.
func (m *limitMetadata) in(ctx context.Context) context.Context { return handlerContext{ctx, m} }

// handlerContext carries the metadata, and adds it to a header that the handler sends with [grpc.SendHeader].
//
// That function finds the call's transport in the context, and only the call stack tells it from others that do. Each
// plainer way changes a result:
//
//   - With a wrapper in the context, [grpc.SetSendCompressor] fails. A test says when gRPC no longer does that.
//   - If the header is set in advance, or whenever the transport is looked up, as by [grpc.SetTrailer], a failed call
//     has a header, and its caller doesn't retry.
//   - Without the hook, the metadata of such a handler moves from the header to the trailer.
type handlerContext struct {
	context.Context
	metadata *limitMetadata
}

func (c handlerContext) Value(key any) any {
	if key == (metadataKey{}) {
		return c.metadata
	}
	value := c.Context.Value(key)
	if _, ok := value.(grpc.ServerTransportStream); ok && isCalledBy("google.golang.org/grpc.SendHeader") {
		c.metadata.putInHeader()
	}
	return value
}

// isCalledBy reports whether a function is among the nearest callers. Contexts of other types add one each.
func isCalledBy(function string) bool {
	var callers [32]uintptr
	frames := runtime.CallersFrames(callers[:runtime.Callers(2, callers[:])])
	for {
		if frame, more := frames.Next(); frame.Function == function || !more {
			return frame.Function == function
		}
	}
}

// stream adds the metadata to the header before that goes out.
type stream struct {
	grpc.ServerStream
	ctx      context.Context
	metadata *limitMetadata
}

func (s *stream) Context() context.Context { return s.ctx }

func (s *stream) SendHeader(md metadata.MD) error {
	s.metadata.putInHeader()
	return s.ServerStream.SendHeader(md)
}

func (s *stream) SendMsg(m any) error {
	s.metadata.putInHeader()
	return s.ServerStream.SendMsg(m)
}
