package script

import (
	"fmt"
	"slices"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/internal/wire"
)

func (p *Player) peek(m *machine, s *Step) error {
	op, _, err := wire.CutOp(s.Data)
	if err != nil {
		return err
	}
	p.add(Reply, m.StalePeek(op, s.Policy.decode()))
	return nil
}

func (p *Player) listUsage(m *machine, s *Step) {
	set := s.Policy.decode()
	p.addRows("usage", m.ReadUsage(set, s.Key, s.Timestamp))

	const firstStripe = 16
	query := fsm.UsageQuery{Set: set, Key: s.Key, Parts: true}
	p.addRows("parts of usage", m.ReadUsageFrom(query, s.Timestamp, firstStripe))
	p.addJSON("summary of usage", m.SummarizeUsage(set.Policy, s.Timestamp))
}

// addRows sorts the rows, because a reader may return them in any order.
func (p *Player) addRows(name string, r *fsm.UsageReader) {
	var lines []string
	for {
		stripe := r.Stripe()
		rows, ok := r.Next()
		if !ok {
			break
		}
		for _, row := range rows {
			lines = append(lines, fmt.Sprintf("\n\tstripe %d: %s", stripe, describeFields(row)))
		}
	}
	slices.Sort(lines)
	p.add(name, []byte(strings.Join(lines, "")))
}

func (p *Player) listCredits(m *machine, s *Step) {
	set := s.Policy.decode()
	for _, query := range []fsm.CreditQuery{{Key: s.Key}, {Tag: api.Tag(s.Key)}} {
		for stripe := 0; stripe < fsm.UsageStripes; {
			var list api.CreditList
			list, stripe = m.ReadCreditsFrom(set, query, s.Timestamp, stripe)
			p.addJSON("credits", list)
		}
	}
}

func (p *Player) inspect(m *machine, s *Step) {
	p.addJSON("keys", m.CountKeys())
	p.addJSON("memory of policies", m.PolicyMemory())
	p.addJSON("revisions of policies", m.PolicyRevisions())
	p.addJSON("newest revision", m.NewestCatalogRevision())
	p.addJSON("slots", m.Slots())
	p.addJSON("owns slot 0", m.Owns(0))
	p.addJSON("unconfirmed leases", m.UnconfirmedLeases())
	p.addJSON("time of day", m.TimeOfDay(s.Timestamp))

	timestamp, index := m.Last()
	p.printf("last entry", "stamp %d, index %d", timestamp, index)
	webhook := m.Stats().Webhook
	p.printf("webhook", "on %t, dropped %d", webhook.IsOn(), webhook.Dropped(s.Timestamp))
	for _, item := range m.Outbox().All() {
		p.printf("outbox", "%s, slot %d, at %d: %+v", item.ID(), item.Slot(), item.Wall(), item.Warning())
	}
}

func (p *Player) findSwitches(m *machine, s *Step) {
	change := s.Changes[0].decode()
	for batch, sets := range m.Switches(change.LimitsOf, change.Edits) {
		var w fsm.EntryWriter
		w.Add(batch, sets)
		p.add(SwitchEntry, w.Seal(0))
	}
}
