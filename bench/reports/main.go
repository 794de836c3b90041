// Command reports prints the CPU time that nodes spend on the reports of clients that serve takes from memory. Each
// simulated client has a stream to one node, and sends one report per second in which every key has denials.
//
//	make build && go run ./bench/reports -clients 1000 -keys 10
//
// It reads CPU times from /proc, so it needs Linux.
package main

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/internal/wire"
)

var (
	bin     = flag.String("bin", "bin/rlstore", "the rlstore `program`")
	size    = flag.Int("nodes", 3, "the `number` of nodes")
	clients = flag.Int("clients", 1000, "the `number` of clients")
	keys    = flag.Int("keys", 10, "the `number` of hot keys in each client")
	seconds = flag.Int("seconds", 10, "the `number` of reports from each client")
)

func main() {
	flag.Parse()
	if err := run(context.Background()); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context) error {
	dir, err := os.MkdirTemp("", "rlstore-reports-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	nodes := process.NewCluster(*bin, dir, *size)
	if err := nodes.Start(ctx); err != nil {
		return err
	}
	defer nodes.Kill()
	c, err := client.New(nodes.URLs())
	if err != nil {
		return err
	}
	defer c.Close()
	if _, err := c.PutPolicyYAML(ctx, "hot", []byte("{limits: [{rate: 10, per: 1s}], mode: soft}")); err != nil {
		return err
	}
	streams := make([]io.ReadWriter, *clients)
	for i := range streams {
		if streams[i], err = openStream(nodes[i%*size].URL()); err != nil {
			return err
		}
	}

	frame := reportFrame()
	before, errBefore := cpuTime(nodes)
	time.Sleep(time.Duration(*seconds) * time.Second)
	start, errStart := cpuTime(nodes)
	var senders errgroup.Group
	for i, stream := range streams {
		senders.Go(func() error {
			time.Sleep(time.Duration(i) * time.Second / time.Duration(*clients))
			return sendReports(stream, frame)
		})
	}
	err = senders.Wait()
	after, errAfter := cpuTime(nodes)
	if err := cmp.Or(err, errBefore, errStart, errAfter); err != nil {
		return err
	}
	idle := start - before
	each := (after - start - idle) / time.Duration(*clients**seconds)
	fmt.Printf("%v per report of %d keys; %d clients need %.3f cores on each node\n",
		each, *keys, *clients, each.Seconds()*float64(*clients)/float64(*size))
	return nil
}

func cpuTime(nodes process.Cluster) (sum time.Duration, _ error) {
	for _, n := range nodes {
		used, err := n.Proc.CPUTime()
		if err != nil {
			return 0, err
		}
		sum += used
	}
	return sum, nil
}

func openStream(url string) (io.ReadWriter, error) {
	req, err := http.NewRequest(http.MethodPost, url+"/v1/take/batch", nil)
	if err != nil {
		return nil, err
	}
	req.Header = http.Header{"Connection": {"Upgrade"}, "Upgrade": {wire.CallProtocol}, "Content-Type": {api.MediaBatch}}
	resp, err := new(http.Transport).RoundTrip(req)
	if err != nil {
		return nil, err
	}
	stream, ok := resp.Body.(io.ReadWriter)
	if !ok {
		return nil, fmt.Errorf("the node refused a stream: %s", resp.Status)
	}
	return stream, nil
}

func reportFrame() []byte {
	var report api.TallyReport
	for i := range *keys {
		report.Tallies = append(report.Tallies, api.Tally{
			Policy: "hot", Key: fmt.Sprint("customer:", i), Source: api.SourceSoft,
			Allowed: 10, Denied: 50, Tokens: 10,
			Denial: api.TalliedDenial{LimitName: "default", Limit: 10, Cost: 1, PolicyRevision: 1},
		})
	}
	body, _ := json.Marshal(report) // it has only strings and integers
	header := wire.CallHeader{ID: 1, Length: uint32(len(body)), Kind: wire.CallTallies}
	return append(header.Append(nil), body...)
}

func sendReports(stream io.ReadWriter, frame []byte) error {
	answers := bufio.NewReader(stream)
	tick := time.Tick(time.Second)
	for range *seconds {
		if _, err := stream.Write(frame); err != nil {
			return err
		}
		answer, err := wire.ReadAnswerHeader(answers)
		if err != nil {
			return err
		}
		if answer.Status != http.StatusOK {
			return fmt.Errorf("the node answered a report with status %d; use fewer clients", answer.Status)
		}
		<-tick
	}
	return nil
}
