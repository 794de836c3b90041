// Package accesslog parses access logs and returns their requests in chronological order.
//
// Real logs are out of order, overlap in time and span many files. To handle all of these cases, the package reads the
// files one at a time and sorts their requests, using a temporary file if there are many. Memory use therefore grows
// only with the number of distinct keys.
package accesslog

import (
	"cmp"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/util/clientip"
	"github.com/rlstore/rlstore/internal/util/keyhash"
)

// Fields names the fields to read. Without a name, a usual one is used, and a request costs 1.
type Fields struct {
	Key        []string // the first one that a line has is its key
	Time, Cost string
	Proxies    int // which entry from the right of a list of addresses is the caller; 0 means 1
}

// Request is one line of a log.
type Request struct {
	Time int64 // nanoseconds since 1970
	Cost int64
	Key  uint32 // index into [Log.Keys]

	arrival uint32 // keeps requests with the same time in the order of their lines
}

// Key is a caller. In the edge's log, a caller has a key for each different check.
type Key struct {
	Name     string
	Requests int64
	Address  bool       // it is an IP address, so its takes are anonymous
	Edge     *EdgeCheck // nil in other logs
}

// KeyField is a field in which a line may have its key.
type KeyField struct {
	Name     string
	Requests int64 // that have their key from it
	Seen     bool  // some line has it, even if it is empty
}

// Server counts the requests of one container, or of one format if the lines name no container.
type Server struct {
	Name     string
	Requests int64
}

// Place is a line of a file.
type Place struct {
	File string `json:"file"`
	Line int64  `json:"line"`
}

// Skip counts the lines that were skipped for one reason.
type Skip struct {
	Reason string `json:"reason"`
	Lines  int64  `json:"lines"`
	Place         // the first of them
}

// Log collects the requests of any number of files. Set Fields, call Read for each file, then Flush, All and Close.
type Log struct {
	Fields Fields

	Requests     int64
	Keys         []Key
	Skips        []Skip
	HasFractions bool // some time is not a whole second
	LacksZone    bool // some time has no zone, and was read as UTC

	KeyFields      []KeyField // those of Fields.Key, or else the usual ones
	ContinuedLines int64      // lines that belong to a quoted CSV cell of an earlier line

	Hops    Hops
	Servers []Server
	Notes   []string // about whole files; the caller adds them

	files    []*fingerprint
	doubts   doubts
	keyIndex map[string]uint32
	calendar calendar
	sorter   sorter
}

// All returns the requests by time. Those with the same time stay in the order in which they were read.
func (l *Log) All() iter.Seq2[Request, error] { return l.sorter.all() }

// Close deletes the temporary file.
func (l *Log) Close() { l.sorter.close() }

// Skipped returns the number of lines that were skipped.
func (l *Log) Skipped() (n int64) {
	for _, s := range l.Skips {
		n += s.Lines
	}
	return n
}

func (l *Log) initKeyFields() {
	if l.KeyFields != nil {
		return
	}
	names := l.Fields.Key
	if len(names) == 0 {
		names = usualKeys
	}
	for _, name := range names {
		l.KeyFields = append(l.KeyFields, KeyField{Name: strings.TrimSpace(name)})
	}
}

func (l *Log) skip(reason string, at Place) {
	i := slices.IndexFunc(l.Skips, func(s Skip) bool { return s.Reason == reason })
	if i < 0 {
		i, l.Skips = len(l.Skips), append(l.Skips, Skip{Reason: reason, Place: at})
	}
	l.Skips[i].Lines++
}

func (l *Log) countServer(container []byte, format format) {
	const maxServers = 10 // enough for a note
	for i, s := range l.Servers {
		if s.Name == string(container) || len(container) == 0 && s.Name == format.String() {
			l.Servers[i].Requests++
			return
		}
	}
	if len(l.Servers) < maxServers {
		l.Servers = append(l.Servers, Server{cmp.Or(string(container), format.String()), 1})
	}
}

func (l *Log) add(r *entry) error {
	l.KeyFields[r.source].Requests++
	l.countServer(r.container, r.format)
	i := l.indexOf(r.key, r.edge)
	l.Keys[i].Requests++
	l.Requests++
	l.HasFractions = l.HasFractions || r.time%int64(time.Second) != 0
	l.calendar.add(r.time, r.at)
	return l.sorter.add(Request{Time: r.time, Cost: r.cost, Key: i})
}

// indexOf returns the index of the key that /v1/check would make of a value. It adds the key if it is new.
func (l *Log) indexOf(value []byte, edge *EdgeCheck) uint32 {
	if i, ok := l.keyIndex[string(value)]; ok && edge == nil {
		return i
	}
	name := string(value)
	address := clientip.Key(clientip.Parse(name))
	if name = cmp.Or(address, name); api.CheckKey(name) != nil {
		name = keyhash.Of(name)
	}
	id := name
	if edge != nil {
		id = strings.Join([]string{name, edge.Address, edge.Policies, edge.DeniedBy}, "\n")
	}
	i, ok := l.keyIndex[id]
	if !ok {
		if l.keyIndex == nil {
			l.keyIndex = map[string]uint32{}
		}
		i = uint32(len(l.Keys))
		l.keyIndex[id], l.Keys = i, append(l.Keys, Key{Name: name, Address: address != "", Edge: edge})
	}
	return i
}
