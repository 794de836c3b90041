package envoy

import (
	"strings"
	"unicode/utf8"

	rls "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/rlstore/rlstore/internal/pipeline/adapter"
)

// lenientCodec accepts descriptors whose values aren't UTF-8, which protobuf forbids. Envoy copies them from headers
// and queries, and allows a request whose call fails. So one odd byte would lift all limits.
type lenientCodec struct{ encoding.CodecV2 }

func (c lenientCodec) Unmarshal(data mem.BufferSlice, v any) error {
	err := c.CodecV2.Unmarshal(data, v)
	if req, ok := v.(*rls.RateLimitRequest); ok && err != nil {
		return unmarshalAnyValues(data.Materialize(), req)
	}
	return err
}

// The numbers of the fields that lead from a request to its values.
const descriptorsField, entriesField, valueField = 2, 1, 2

// unmarshalAnyValues blanks the values in message, decodes the rest, and puts them back.
func unmarshalAnyValues(message []byte, req *rls.RateLimitRequest) error {
	type place struct{ descriptor, entry int }
	values := map[place]string{}
	for i, descriptor := range fields(message, descriptorsField) {
		for j, entry := range fields(descriptor, entriesField) {
			for _, value := range fields(entry, valueField) {
				values[place{i, j}] = string(value)
				clear(value)
			}
		}
	}
	if err := proto.Unmarshal(message, req); err != nil {
		return err
	}
	for at, value := range values {
		req.Descriptors[at.descriptor].Entries[at.entry].Value = value
	}
	return nil
}

// fields returns the strings or messages that have a number, without copying them. It stops at a malformed field.
func fields(message []byte, want protowire.Number) (found [][]byte) {
	for {
		number, kind, size := protowire.ConsumeField(message)
		if size < 0 {
			return found
		}
		if number == want && kind == protowire.BytesType {
			_, _, tagSize := protowire.ConsumeTag(message)
			content, _ := protowire.ConsumeBytes(message[tagSize:])
			found = append(found, content)
		}
		message = message[size:]
	}
}

// fitKey is like [adapter.FitKey], but keeps the start of a text that isn't UTF-8, so that a ban of a prefix matches.
func fitKey(text string) string {
	key := adapter.FitKey(text)
	if key == text || utf8.ValidString(text) {
		return key
	}
	start := text[:strings.IndexRune(text, utf8.RuneError)]
	return adapter.FitKey(start + string(utf8.RuneError) + key)
}
