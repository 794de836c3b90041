package rules

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"time"

	core "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	discovery "github.com/envoyproxy/go-control-plane/envoy/service/discovery/v3"
	conf "github.com/envoyproxy/go-control-plane/ratelimit/config/ratelimit/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/rlstore/rlstore/internal/util/backoff"
)

// TypeURL is the type of the xDS resources.
const TypeURL = "type.googleapis.com/ratelimit.config.ratelimit.v3.RateLimitConfig"

// XDS is a [Source] that asks a control plane, with the state-of-the-world protocol.
type XDS struct {
	URL         string
	Node        *core.Node
	Headers     map[string]string
	DialOptions func() ([]grpc.DialOption, error) // called for each connection, because certificates change

	// The wait before a new connection doubles from MinWait to MaxWait, and varies by the fraction Jitter.
	MinWait, MaxWait time.Duration
	Jitter           float64

	accepted string // the last version that loaded
	wait     time.Duration
}

func (x *XDS) Watch(ctx context.Context, log *slog.Logger, load Loader) {
	for ctx.Err() == nil {
		if err := x.follow(ctx, load); ctx.Err() == nil {
			log.Warn("no connection to the xDS server; keeping the configuration and trying again",
				"server", x.URL, "error", err)
		}
		x.wait = min(max(2*x.wait, x.MinWait), x.MaxWait)
		jittered := time.Duration(float64(x.wait) * (1 - x.Jitter*rand.Float64()))
		_ = backoff.Sleep(ctx, max(pollInterval, jittered))
	}
}

// follow receives configurations over one connection until it fails, and acknowledges or rejects each.
func (x *XDS) follow(ctx context.Context, load Loader) error {
	opts, err := x.DialOptions()
	if err != nil {
		return err
	}
	conn, err := grpc.NewClient(x.URL, opts...)
	if err != nil {
		return err
	}
	defer conn.Close()
	ctx = metadata.NewOutgoingContext(ctx, metadata.New(x.Headers))
	stream, err := discovery.NewAggregatedDiscoveryServiceClient(conn).StreamAggregatedResources(ctx)
	if err != nil {
		return err
	}
	// The first request has no version. A restarted control plane may reuse our last version for different content.
	req := &discovery.DiscoveryRequest{Node: x.Node, TypeUrl: TypeURL}
	var previous [][]byte
	for {
		_ = stream.Send(req) // Recv returns the reason
		resp, err := stream.Recv()
		if err != nil {
			return err
		}
		x.wait = 0
		content, rejection := sortedResources(resp), req.ErrorDetail
		if rejection != nil && slices.EqualFunc(content, previous, bytes.Equal) {
			_ = backoff.Sleep(ctx, time.Second) // control planes resend a rejected version immediately
		} else if err := load(decodeDocuments(resp)); err != nil {
			rejection = status.New(codes.InvalidArgument, err.Error()).Proto()
		} else {
			rejection, x.accepted = nil, resp.VersionInfo
		}
		previous = content
		req = &discovery.DiscoveryRequest{
			Node: x.Node, TypeUrl: TypeURL, VersionInfo: x.accepted, ResponseNonce: resp.Nonce, ErrorDetail: rejection,
		}
	}
}

// sortedResources returns the content of a response, in an order that doesn't depend on the control plane.
func sortedResources(resp *discovery.DiscoveryResponse) (content [][]byte) {
	for _, resource := range resp.Resources {
		content = append(content, resource.Value)
	}
	slices.SortFunc(content, bytes.Compare)
	return content
}

func decodeDocuments(resp *discovery.DiscoveryResponse) (docs []Document, err error) {
	for i, resource := range resp.Resources {
		var c conf.RateLimitConfig
		if err := resource.UnmarshalTo(&c); err != nil {
			return nil, fmt.Errorf("resource %d: %w", i, err)
		}
		docs = append(docs, Document{Name: c.Name, Domain: c.Domain, Descriptors: fromProto(c.Descriptors)})
	}
	return docs, nil
}

func fromProto(descriptors []*conf.RateLimitDescriptor) (list []*Rule) {
	for _, d := range descriptors {
		r := &Rule{
			Key: d.Key, Value: d.Value, ShadowMode: d.ShadowMode, QuotaMode: quotaMode(d),
			DetailedMetric: d.DetailedMetric, Descriptors: fromProto(d.Descriptors),
		}
		if l := d.RateLimit; l != nil {
			r.Limit = &Limit{
				Name: l.Name, Unit: Unit(l.Unit).String(), Requests: l.RequestsPerUnit, Unlimited: l.Unlimited,
			}
			for _, other := range l.Replaces {
				r.Limit.Replaces = append(r.Limit.Replaces, struct{ Name string }{other.Name})
			}
		}
		list = append(list, r)
	}
	return list
}

// quotaMode reads field 7, which is newer than the last release of the generated code.
func quotaMode(d *conf.RateLimitDescriptor) bool {
	for rest := d.ProtoReflect().GetUnknown(); ; {
		field, _, size := protowire.ConsumeField(rest)
		if size < 0 || field == 7 {
			return size > 0 && rest[size-1] != 0 // a bool's value is the field's last byte
		}
		rest = rest[size:]
	}
}
