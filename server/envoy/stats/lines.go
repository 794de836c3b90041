package stats

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

const (
	maxSamples  = 1000 // response times per flush
	packetBytes = 1400
	sendTimeout = 2 * time.Second
)

// lineSink is a sink that sends a line of text per value.
type lineSink struct {
	format func(name, value, kind string) string
	send   func(lines []string) error

	mu      sync.Mutex // guards the rest
	samples []float64  // a uniform sample of the response times since the last flush
	calls   int
}

func (l *lineSink) observe(ms float64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.calls++
	if l.calls <= maxSamples {
		l.samples = append(l.samples, ms)
	} else if i := rand.IntN(l.calls); i < maxSamples {
		l.samples[i] = ms
	}
}

func (l *lineSink) flush(growth map[string]int64) error {
	l.mu.Lock()
	samples, calls := l.samples, l.calls
	l.samples, l.calls = nil, 0
	l.mu.Unlock()
	var out []string
	for name, n := range growth {
		if n > 0 {
			out = append(out, l.format(name, strconv.FormatInt(n, 10), "c"))
		}
	}
	kind := "ms"
	if calls > maxSamples {
		kind = fmt.Sprintf("ms|@%f", maxSamples/float64(calls))
	}
	for _, ms := range samples {
		out = append(out, l.format(timerName, strconv.FormatFloat(ms, 'f', 3, 64), kind))
	}
	return l.send(out)
}

// Statsd returns a sink for statsd over TCP.
func Statsd(addr string, tags map[string]string) Sink {
	suffix := formatTags(tags, ".__", "=")
	return &lineSink{send: dialAndSend("tcp", addr), format: func(name, value, kind string) string {
		return name + suffix + ":" + value + "|" + kind + "\n"
	}}
}

// DogStatsd returns a sink for DogStatsD over UDP.
func DogStatsd(addr string, tags map[string]string, mappings []Mapping) Sink {
	return &lineSink{send: dialAndSend("udp", addr), format: func(name, value, kind string) string {
		m := applyMappings(mappings, name, tags)
		labels := strings.Replace(formatTags(m.Labels, ",", ":"), ",", "|#", 1) // as in |#a:1,b:2
		return m.Name + ":" + value + "|" + kind + labels + "\n"
	}}
}

// JSON returns a sink that writes JSON lines.
func JSON(w io.Writer, tags map[string]string) Sink {
	suffix := formatTags(tags, ".__", "=")
	return &lineSink{
		send: func(lines []string) error { return writePackets(w, lines) },
		format: func(name, value, kind string) string {
			what := "timer"
			if kind == "c" {
				what = "counter"
			}
			line, _ := json.Marshal(map[string]any{
				"level": "debug", "ts": time.Now().Unix(), "logger": "gostats.loggingsink",
				"msg":  "flushing " + what,
				"json": map[string]string{"name": name + suffix, "type": what, "value": value},
			})
			return string(line) + "\n"
		},
	}
}

// formatTags lists tags in order, each after a prefix.
func formatTags(tags map[string]string, prefix, equals string) (text string) {
	for _, name := range slices.Sorted(maps.Keys(tags)) {
		value := strings.ReplaceAll(separators.ReplaceAllString(tags[name], "_"), prefix[:1], "_")
		text += prefix + name + equals + value
	}
	return text
}

// dialAndSend returns a function that reconnects for each flush, in case the receiver has restarted or moved.
func dialAndSend(network, addr string) func([]string) error {
	return func(lines []string) error {
		conn, err := net.DialTimeout(network, addr, sendTimeout)
		if err != nil {
			return err
		}
		defer conn.Close()
		if err := conn.SetDeadline(time.Now().Add(sendTimeout)); err != nil {
			return err
		}
		return writePackets(conn, lines)
	}
}

// writePackets packs lines into writes of up to packetBytes. It never splits a line.
func writePackets(w io.Writer, lines []string) error {
	var packet []byte
	for i, line := range lines {
		packet = append(packet, line...)
		if i+1 == len(lines) || len(packet)+len(lines[i+1]) > packetBytes {
			if _, err := w.Write(packet); err != nil {
				return err
			}
			packet = packet[:0]
		}
	}
	return nil
}
