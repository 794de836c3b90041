package dashboard_test

import (
	"testing"

	"github.com/rlstore/rlstore/server/config"
)

func TestPagesShowACrawlersNetworkAndWhatABanMisses(t *testing.T) {
	f := newFixture(t, 1, config.Config{})
	f.put("web", `{limits: [{rate: 5, per: 24h}], pool: [{rate: 99, per: 1s}], max_keys: 1,
  check: {key: [secret:X-Api-Key, address]}}`)
	f.take("web", "198.18.1.1", 2)
	f.take("web", "198.18.2.1", 5)
	f.allows("web", "198.18.2.1")
	for _, path := range []string{"/ui/", "/ui/policies/web"} {
		wantInOrder(t, textOf(f.page(path)), "Busiest networks", "198.18.0.0/16 web 7 1")
	}
	f.page("/ui/denials", "overflow bucket")
	f.page("/ui/key?policy=web&key=198.18.1.1", "reach requests with the header X-Api-Key")
}
