package fsm

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/cluster-test/oracle"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

// The simulation rarely edits a limit while its key is in debt. This test does little else. It uses format 4, the last in
// which the oracle knows credits.
func TestTheOracleAgreesOnCreditsAcrossEdits(t *testing.T) {
	rng := rand.New(rand.NewPCG(testutil.Seed(t), 0))
	for range testutil.SoakRounds(250, 1000) {
		commands := drawCreditCommands(rng)
		transcript, err := runWithOracle(t, commands)
		if err == nil {
			continue
		}
		for i := len(commands) - 1; i > 0; i-- { // drop the commands that the failure doesn't need
			fewer := slices.Delete(slices.Clone(commands), i, i+1)
			if shorter, still := runWithOracle(t, fewer); still != nil {
				commands, transcript, err = fewer, shorter, still
			}
		}
		t.Fatalf("%v\n%s", err, transcript)
	}
}

// drawCreditCommands returns commands of [TestScenarios] for one key. The first defines the policy.
func drawCreditCommands(rng *rand.Rand) (commands []string) {
	oneOf := func(s ...string) string { return s[rng.IntN(len(s))] }
	var followUps []string
	for i := 1; i <= 40; i++ {
		cost, also := 1+rng.IntN(30), oneOf("", " also=org/k")
		command := "peek p k" + also
		switch k := rng.IntN(20); {
		case i == 1 || k < 3:
			command = fmt.Sprintf("policy p %d\nbill %d 2s %[2]d fixed keep %s %s",
				i, 16+2*rng.IntN(4), oneOf("credits", "credits", ""), oneOf("", "headroom=10"))
		case k < 6:
			command = "advance " + oneOf("300ms", "1s", "2s", "4s")
		case k < 9:
			command = fmt.Sprintf("take p k %d receipt=%d %s", cost, i, oneOf("", "overdraw", "overdraw", "priority")) + also
			followUps = append(followUps, fmt.Sprintf("refund p k %d receipt=%d", 1+rng.IntN(cost), i)+also)
		case k < 11:
			command = fmt.Sprintf("reserve p k %d hold=%d ttl=3s %s", 1+cost/4, i, oneOf("", "cancel-on-expiry")) + also
			followUps = append(followUps, fmt.Sprintf("commit p k %d hold=%d", rng.IntN(cost), i))
		case k < 14 && len(followUps) > 0:
			n := rng.IntN(len(followUps))
			command = followUps[n]
			followUps = slices.Delete(followUps, n, n+1)
		case k < 15:
			command = fmt.Sprintf("credit p k %d grant=%d", 1+cost/3, i)
			followUps = append(followUps, fmt.Sprint("void p k grant=", i))
		case k < 17:
			command = oneOf("tick", "reset p k", fmt.Sprint("refund p k ", cost))
		}
		commands = append(commands, command)
	}
	return commands
}

// runWithOracle runs commands until the oracle disagrees. It skips the refunds of takes without a receipt.
func runWithOracle(t *testing.T, commands []string) (transcript string, err error) {
	model := oracle.NewShard(testShard)
	s := &scenario{
		rig: newRigInFormat(t, 4, Options{Observer: model}), sets: map[string]*policy.Set{}, receipts: map[string]wire.Receipt{},
	}
	must(model.Apply(s.index, s.entry, nil))
	s.run([]string{"policy", "org", "1"}, "bill 40 2s 40 fixed keep")
	s.run([]string{"clock", "2027-01-01", "00:00:00"}, "")
	must(model.Apply(s.index, s.entry, nil))
	for _, command := range commands {
		line, input, _ := strings.Cut(command, "\n")
		words, before := strings.Fields(line), s.index
		if name := valuesOf(words, "receipt="); words[0] == "refund" && name != nil && s.receipts[name[0]+"p"] == "" {
			continue
		}
		if transcript += command + "\n\t" + strings.TrimSpace(s.run(words, input)) + "\n"; s.index > before {
			if _, err := model.Apply(s.index, s.entry, s.last.Replies); err != nil {
				return transcript, err
			}
		}
	}
	return transcript, nil
}
