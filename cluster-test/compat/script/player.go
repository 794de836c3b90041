package script

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"runtime/debug"
	"slices"

	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/internal/policy"
)

// Player performs the steps of one script.
type Player struct {
	machines map[int]*machine
	facts    []Fact // of the current step

	replay     *fsm.Replay
	replaySets map[string]*policy.Set // by encoding; a replay knows a set by its address
}

type machine struct {
	*fsm.Machine
	shard        uint32
	callerMemory int
	captures     []*fsm.Capture // that are open
}

// NewPlayer returns a player without machines.
func NewPlayer() *Player {
	return &Player{machines: map[int]*machine{}, replay: fsm.NewReplay(), replaySets: map[string]*policy.Set{}}
}

// PlayAll returns the facts of each step.
func PlayAll(steps []Step) [][]Fact {
	p := NewPlayer()
	facts := make([][]Fact, len(steps))
	for i := range steps {
		facts[i] = p.Play(&steps[i])
	}
	return facts
}

// Machine returns the machine with a number, or nil. Callers may only read it.
func (p *Player) Machine(number int) *fsm.Machine {
	if m := p.machines[number]; m != nil {
		return m.Machine
	}
	return nil
}

// Play performs a step.
func (p *Player) Play(s *Step) (facts []Fact) {
	p.facts = nil
	defer func() {
		if cause := recover(); cause != nil {
			p.printf(Panic, "%v\n%s", cause, debug.Stack())
		}
		facts = p.facts
	}()
	if err := p.perform(s); err != nil {
		p.add(Failure, nil)
	}
	return
}

func (p *Player) perform(s *Step) error {
	m := p.machines[s.Machine]
	switch s.Action {
	case Create:
		p.create(s.Machine, s.Shard, s.CallerMemory)
	case Apply:
		return p.apply(m, s)
	case Snapshot:
		return p.snapshot(m)
	case Capture:
		m.captures = append(m.captures, m.Capture())
	case Reload:
		return p.copy(m.Capture(), m)
	case Load:
		return p.load(m, s.Data)
	case Copy:
		return p.copy(m.Capture(), p.create(s.Into, m.shard, m.callerMemory))
	case Backup:
		return p.copy(m.Capture().ForBackup(), p.create(s.Into, m.shard, m.callerMemory))
	case Peek:
		return p.peek(m, s)
	case List:
		p.listUsage(m, s)
		p.listCredits(m, s)
	case Inspect:
		p.inspect(m, s)
	case Switches:
		p.findSwitches(m, s)
	case PassTime:
		return p.passTime(m, s)
	case Split:
		return m.Split(ShardsBySlot(s.Routes), p.addChunk)
	case Reassign:
		return p.reassign(m, s)
	case ReplayTake:
		p.replayTake(s)
	default:
		panic("unknown action " + s.Action)
	}
	return nil
}

func (p *Player) create(number int, shard uint32, callerMemory int) *machine {
	return p.adopt(number, fsm.New(shard, fsm.Options{CallerMemory: callerMemory}), shard, callerMemory)
}

func (p *Player) adopt(number int, m *fsm.Machine, shard uint32, callerMemory int) *machine {
	m.SetObserver(observer{p})
	p.machines[number] = &machine{Machine: m, shard: shard, callerMemory: callerMemory}
	return p.machines[number]
}

func (p *Player) apply(m *machine, s *Step) error {
	entry := bytes.Clone(s.Data)
	applied, err := m.Apply(s.Index, entry)
	if err != nil {
		return err
	}
	clear(entry) // the machine must keep none of its bytes

	for _, reply := range applied.Replies {
		p.add(Reply, reply)
	}
	for _, event := range applied.Events {
		p.addJSON("event", event)
	}
	p.addJSON("stats", statsOf(m.Machine))
	p.printf("must sync", "%t", fsm.MustSync(s.Data))
	if f := applied.Forked; f != nil {
		p.adopt(s.Into, f.Machine, f.Child, m.callerMemory)
		p.addJSON("fork", f.Fork)
		p.addJSON("stats of the child", statsOf(f.Machine))
	}
	return nil
}

func (p *Player) snapshot(m *machine) (err error) {
	for _, c := range append(m.captures, m.Capture()) {
		_, err = p.write(c)
	}
	m.captures = nil
	return err
}

// write reports the snapshot of a capture, and releases the capture.
func (p *Player) write(c *fsm.Capture) ([]byte, error) {
	defer c.Release()
	var snapshot bytes.Buffer
	if _, err := c.WriteTo(&snapshot); err != nil {
		return nil, err
	}
	p.add(SnapshotBytes, snapshot.Bytes())
	return snapshot.Bytes(), nil
}

func (p *Player) load(m *machine, snapshot []byte) error {
	err := m.LoadSnapshot(bytes.NewReader(snapshot))
	p.addJSON("stats", statsOf(m.Machine))
	return err
}

func (p *Player) copy(from *fsm.Capture, to *machine) error {
	snapshot, err := p.write(from)
	if err != nil {
		return err
	}
	return p.load(to, snapshot)
}

func (p *Player) passTime(m *machine, s *Step) error {
	var changes []policy.Change
	for _, c := range s.Changes {
		changes = append(changes, c.decode())
	}
	err := m.PassTime(changes, s.Wall)
	p.addJSON("stats", statsOf(m.Machine))
	return err
}

func (p *Player) reassign(m *machine, s *Step) error {
	children, err := m.Reassign(ShardsBySlot(s.Routes), s.Version)
	p.addJSON("stats", statsOf(m.Machine))
	for _, shard := range slices.Sorted(maps.Keys(children)) {
		child := p.adopt(s.Into+int(shard), children[shard], shard, m.callerMemory)
		p.addJSON(fmt.Sprint("stats of child ", shard), statsOf(child.Machine))
	}
	return err
}

func (p *Player) replayTake(s *Step) {
	encoded := string(s.Policy.Set)
	if p.replaySets[encoded] == nil {
		p.replaySets[encoded] = s.Policy.decode()
	}
	result, set := p.replay.Take(s.Timestamp, p.replaySets[encoded], s.Key, s.Cost)
	p.add("result", []byte(describeResult(result)))
	p.addJSON("set", set)
}

func (p *Player) add(name string, data []byte) {
	p.facts = append(p.facts, Fact{Name: name, Data: data})
}

func (p *Player) printf(name, format string, args ...any) {
	p.add(name, fmt.Appendf(nil, format, args...))
}

func (p *Player) addJSON(name string, value any) {
	data, err := json.Marshal(value)
	if err != nil {
		panic(err)
	}
	p.add(name, bytes.ReplaceAll(data, []byte(`"Stamp":`), []byte(`"Timestamp":`))) // the field's name up to 0.14.0
}

func (p *Player) addChunk(shard uint32, chunk []byte) error {
	p.facts = append(p.facts, Fact{Name: Chunk, Shard: shard, Data: bytes.Clone(chunk)})
	return nil
}

// observer turns the calls of [fsm.Observer] into facts.
type observer struct{ p *Player }

func (o observer) Swept(set []byte, key string) { o.p.printf("swept", "key %q, set %q", key, set) }

func (o observer) SweptParked(set []byte, key string) {
	o.p.printf("swept parked level", "key %q, set %q", key, set)
}

func (o observer) Erased(offset uint32) { o.p.printf("erased", "operation %d", offset) }

func (o observer) Overflowed(offset uint32) { o.p.printf("overflowed", "operation %d", offset) }

// statsOf leaves out the size of the tables, which includes deleted records and so depends on the layout in memory.
func statsOf(m *fsm.Machine) fsm.Stats {
	stats := m.Stats()
	stats.TableBytes = 0
	return stats
}
