// Command llm-gateway is a reverse proxy for the APIs of OpenAI and Anthropic that gives each customer a budget.
// docs/llm-budgets.md explains it.
//
//	go run ./examples/llm-gateway -config examples/llm-gateway/gateway.yaml
package main

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"log"
	"net/http"
	"net/url"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/rlcost"
)

// config is explained in gateway.yaml.
type config struct {
	Listen, OpenAI, Anthropic string
	Endpoints                 []string
	Attempts                  string
	Customers                 map[string]customer
	Models                    map[string]model
}

// customer is the owner of one API key.
type customer struct {
	Name, Policy string
	Also         []client.Budget // such as the team's and the organization's budgets
	Priority     bool
}

const openAIPath, responsesPath, anthropicPath = "/v1/chat/completions", "/v1/responses", "/v1/messages"

// maxDuration frees the reservation of a request whose provider or customer is stuck.
const maxDuration = 30 * time.Minute

func isAnthropic(r *http.Request) bool { return strings.HasSuffix(r.URL.Path, anthropicPath) }

func main() {
	file := flag.String("config", "gateway.yaml", "configuration `file`")
	flag.Parse()
	if err := run(*file); err != nil {
		log.Fatal(err)
	}
}

func run(file string) error {
	cfg, err := readConfig(file)
	if err != nil {
		return err
	}
	if cfg.Attempts == "" {
		log.Printf("%s has no policy for attempts, so requests that the provider rejects are unlimited; "+
			"see docs/llm-budgets.md#limit-attempts", file)
	}
	store, err := client.New(cfg.Endpoints,
		client.WithToken(os.Getenv("RLSTORE_TOKEN")), client.WithTimeout(15*time.Second))
	if err != nil {
		return err
	}
	defer store.Close()
	base := http.DefaultTransport.(*http.Transport).Clone()
	base.MaxIdleConnsPerHost = 100
	meter := &rlcost.Transport{Client: store, Price: cfg.price, Base: base}
	defer meter.Wait()
	routes, err := cfg.routes(meter)
	if err != nil {
		return err
	}

	server := &http.Server{
		Addr: cfg.Listen, Handler: routes, ReadHeaderTimeout: 10 * time.Second, WriteTimeout: maxDuration,
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	failed := make(chan error, 1)
	go func() { failed <- server.ListenAndServe() }()
	log.Print("listening on ", cfg.Listen)
	select {
	case err := <-failed:
		return err
	case <-ctx.Done():
		stop() // a second signal exits immediately
		return server.Shutdown(context.Background())
	}
}

func readConfig(file string) (*config, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	var cfg config
	decoder := yaml.NewDecoder(bytes.NewReader(text))
	decoder.KnownFields(true)
	if err := decoder.Decode(&cfg); err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	for name, m := range cfg.Models {
		if min(m.Input, m.Output) <= 0 || min(m.CacheRead, m.CacheWrite, m.CacheWrite1h) < 0 {
			return nil, fmt.Errorf("%s: %s needs input and output prices above 0, and no negative ones", file, name)
		}
	}
	for _, c := range cfg.Customers {
		for _, b := range c.Also {
			if api.Tag(b.Key) != api.Tag(c.Name) {
				return nil, fmt.Errorf("%s: the customer %s and its budget %s need the same {tag}", file, c.Name, b.Key)
			}
		}
	}
	return &cfg, nil
}

// routes serves only the paths whose costs we know.
func (c *config) routes(meter *rlcost.Transport) (http.Handler, error) {
	mux := http.NewServeMux()
	mux.HandleFunc("/", writeNotFound)
	providers := map[string]string{openAIPath: c.OpenAI, responsesPath: c.OpenAI, anthropicPath: c.Anthropic}
	for path, address := range providers {
		upstream, err := url.Parse(address)
		if err != nil {
			return nil, err
		}
		proxy := meter.Handler(upstream)
		proxy.ErrorHandler = writeError
		proxy.ModifyResponse = func(resp *http.Response) error {
			if resp.StatusCode == http.StatusUnauthorized { // the provider rejected our key, not the customer's
				return fmt.Errorf("%s rejects the gateway's API key", upstream.Host)
			}
			keepOnly(resp.Header, responseHeaders)
			resp.Trailer = nil
			return nil
		}
		mux.HandleFunc("POST "+path, func(w http.ResponseWriter, r *http.Request) {
			if err := c.countAttempt(meter.Client, r); err != nil {
				writeError(w, r, err)
				return
			}
			ctx, cancel := context.WithTimeout(r.Context(), maxDuration)
			defer cancel()
			http.MaxBytesHandler(proxy, 32<<20).ServeHTTP(w, r.WithContext(ctx))
		})
	}
	return mux, nil
}
