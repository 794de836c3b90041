package envoy

import (
	"bytes"
	"testing"

	rls "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestValuesThatAreNotUTF8HaveTheirOwnBuckets(t *testing.T) {
	f := start(t, "{key: a, detailed_metric: true, "+hourly(1)+"}, {key: b, policy: plan}",
		vars{"RESPONSE_DYNAMIC_METADATA": "true", "USE_PROMETHEUS": "true"})
	ask := func(last byte) string {
		encoded, err := proto.Marshal(parseRequest("c=,d=x a=caf? b=caf?"))
		testutil.Must(t, err)
		var raw emptypb.Empty // protobuf doesn't check unknown fields
		raw.ProtoReflect().SetUnknown(bytes.ReplaceAll(encoded, []byte("f?"), []byte{'f', last}))
		var resp rls.RateLimitResponse
		return formatResponse(&resp,
			f.conn.Invoke(t.Context(), rls.RateLimitService_ShouldRateLimit_FullMethodName, &raw, &resp))
	}
	for _, last := range []byte{0xe9, 0xe8, '?'} {
		testutil.Contains(t, "the first response", ask(last), "OK 0/0 0/1 1/2")
		testutil.Contains(t, "the second", ask(last), "OVER_LIMIT 0/0 !0/1 0/2")
	}
	f.await(f.fetcher(f.metrics+"/metrics"), "200 ", "a_caf_")
}

func FuzzAnyValues(f *testing.F) {
	encoded, _ := proto.Marshal(parseRequest("a=1,b= c=3,+5,2/HOUR"))
	f.Add(encoded)
	f.Fuzz(func(t *testing.T, message []byte) {
		var got, want rls.RateLimitRequest
		err := unmarshalAnyValues(bytes.Clone(message), &got)
		if proto.Unmarshal(message, &want) == nil && (err != nil || !proto.Equal(&got, &want)) {
			t.Errorf("got %v and %v, want %v", &got, err, &want)
		}
	})
}

func TestAValueThatIsNotUTF8KeepsItsPrefix(t *testing.T) {
	testutil.Equal(t, "the start of its key", fitKey("bigevil\xe9")[:7], "bigevil")
}
