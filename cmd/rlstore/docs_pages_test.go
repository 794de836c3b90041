//go:build check && unix

package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
	"unicode"

	"github.com/rlstore/rlstore/internal/test/doctest"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// TestPagesShowWhatHappens runs the commands on the pages for users, each page from top
// to bottom in one shell and an empty directory, as a reader would. Pages that are joined by "+" continue each other,
// so they share the shell and its nodes.
//
//   - A block of sh is run. "rlstore dev" runs in the background, until the page starts
//     nodes of its own. If the page starts no nodes at all, or shows "make dev", it runs from the beginning.
//   - A block right after it, marked as json or not at all, is its output.
//   - A block that begins with a comment like "# api.yaml" is saved as that file.
//   - The machines of production.md are processes on this one; see [productionFunctions].
//
// All other blocks are ignored.
func TestPagesShowWhatHappens(t *testing.T) {
	t.Parallel()
	for _, pages := range []string{
		operatorsPages, "docs/choose-a-policy.md", "docs/policies.md",
		"docs/overrides.md", "docs/edits.md", "docs/modes.md", "docs/sell-an-api.md",
		"docs/other-languages.md", "docs/dashboard.md", "docs/crawlers.md",
		"docs/budgets.md", "docs/call-a-provider.md",
		"docs/envoy.md", "docs/redis.md", "docs/llm-budgets.md",
		"docs/usage.md", "docs/git.md", "docs/regions.md", "docs/limits.md",
	} {
		t.Run(strings.ReplaceAll(pages, "docs/", ""), func(t *testing.T) {
			t.Parallel()
			testPages(t, strings.Split(pages, "+"), 2)
		})
	}
}

var (
	fence      = regexp.MustCompile("(?ms)^```(\\w*)\n(.*?)^```$")
	fileName   = regexp.MustCompile(`^(?:#|//) ([\w-]+\.\w+)\n`)
	devCommand = regexp.MustCompile(`(?m)^rlstore dev\b`)
	// A page that starts it like this also stops it.
	backgroundDev = regexp.MustCompile(`(?m)^rlstore dev\b.*&$`)
	startsNodes   = regexp.MustCompile(`start_dev|dev_ports|rlstore serve`)
	// Commands that don't wait for a leader, but say that there is none.
	needsLeaders = regexp.MustCompile(`(?m)^rlstore (node health|explain)\b`)
	// Programs that a machine may lack.
	interpreter = regexp.MustCompile(`(?m)^redis-cli\b`)
	// A denial that ends within seconds. On a busy machine, the bucket may refill before the command has started.
	briefDenial = regexp.MustCompile(`(?m)^denied .*retry in (\d+ms|\d(\.\d+)?s)`)
)

// pageBreak separates the pages of a sequence, which are run as one text.
const pageBreak = "\f\n"

// testPages starts over, at most retries times, if a command was too slow for its briefDenial.
func testPages(t *testing.T, files []string, retries int) {
	testutil.NeedProgram(t, "bash")
	var texts []string
	for _, file := range files {
		texts = append(texts, doctest.ReadWithSetup(t, "../../"+file))
	}
	page := strings.Join(texts, pageBreak)
	// The pages use ports 8101 and up, 9101 and up, 8080 and 8090.
	http, raft := fmt.Sprint(freePorts(t)/10), fmt.Sprint(freePorts(t)/10)
	script := fmt.Sprintf(`
mkdir bin && ln -s "$(command -v rlstore)" bin/ # as in a clone
export PORT=%[1]s9 GRPC_PORT=0 DEBUG_PORT=0
dev_ports="--http-port %[1]s1 --raft-port %[2]s1"
await_dev() { RLSTORE_ENDPOINTS=127.0.0.1:%[1]s1,127.0.0.1:%[1]s2,127.0.0.1:%[1]s3 await-leaders || exit; }
start_dev() {
	: >dev.log # or grep could run before the file exists
	rlstore dev $dev_ports "$@" >dev.log 2>&1 &
	dev=$!
	until grep -q http dev.log; do sleep 0.1; done
	sleep 0.1
	cat dev.log
	if %[3]t; then
		await_dev
	fi
}
`, http, raft, needsLeaders.MatchString(page))

	times := t.TempDir()
	script += fmt.Sprintf("note_time() { : >%q/$1; }\n", times)
	timeOf := func(event string, command int) time.Time {
		info, err := os.Stat(filepath.Join(times, fmt.Sprint(event, command)))
		testutil.Must(t, err)
		return info.ModTime()
	}

	body, commands := pageScript(t, page)
	if strings.Contains(body, productionExports) {
		body = onLoopback(t, productionFunctions+body+"check_page\n")
	}
	if strings.Contains(body, "curl ") { // later commands depend on these requests, so they can't be left out
		testutil.NeedProgram(t, "curl")
	}
	if strings.Contains(body, "jq ") {
		testutil.NeedProgram(t, "jq")
	}
	ports := strings.NewReplacer(":810", ":"+http, ":910", ":"+raft, ":8080", ":"+http+"9", ":8090", ":"+http+"8")
	script = ports.Replace(script + body)

	limit := 3*time.Minute + time.Duration(len(files)-1)*40*time.Second
	printed := runScript(t, script+"printf "+exitCodeMark, "RLSTORE_ENDPOINTS=http://127.0.0.1:"+http+"1", limit)
	out := strings.Split(printed, exitCodeMark)
	if len(out) != 2*len(commands)+2 {
		t.Fatalf("the shell ended early:\n%s", strings.Join(out, "\n"))
	}
	for i := len(commands) - 1; i >= 0; i-- { // backwards, so that offsets stay valid
		c, status := commands[i], out[2*i+1]
		got := strings.NewReplacer(":"+http+"9", ":8080", ":"+http, ":810", ":"+raft, ":910").Replace(out[2*i])
		switch {
		case c.end == 0:
			if status != "0" {
				t.Errorf("exit code %s of\n%s\n%s", status, c.text, got)
			}
		case sameOutput(page[c.start:c.end], got):
		case retries > 0 && briefDenial.MatchString(page[c.start:c.end]) && status == "0" &&
			timeOf("end", i).Sub(timeOf("start", i)) >= time.Second:
			t.Logf("starting over, because\n%s\nprints\n%s", c.text, got)
			if !*doctest.Rewrite { // the later pages have been checked
				files = files[:strings.Count(page[:c.start], pageBreak)+1]
			}
			testPages(t, files, retries-1)
			return
		case *doctest.Rewrite:
			var lines []string
			for line := range strings.Lines(strings.Trim(got, "\n")) {
				if strings.HasPrefix(line, "{") {
					line = doctest.WrapJSON([]byte(strings.TrimSpace(line)))
				}
				lines = append(lines, strings.TrimRight(line, " \n"))
			}
			page = page[:c.start] + strings.Join(lines, "\n") + "\n" + page[c.end:]
		default:
			t.Errorf("%s\nprints\n%s\nbut the page shows\n%s\n"+
				"If that is right, run go test -tags check ./cmd/rlstore -run Pages -rewrite-pages.",
				c.text, got, page[c.start:c.end])
		}
	}
	if *doctest.Rewrite {
		for i, text := range strings.Split(page, pageBreak) {
			testutil.Must(t, os.WriteFile("../../"+files[i], []byte(doctest.WithoutSetup(text)), 0o644))
		}
	}
}

// pageCommand is a block of shell code on a page.
type pageCommand struct {
	text       string
	start, end int // offsets of its output on the page; 0 if the page shows none
}

// exitCodeMark surrounds the exit code that a script prints after each command.
const exitCodeMark = "\x01"

// pageScript turns the code blocks of a page into a shell script.
func pageScript(t *testing.T, page string) (script string, commands []pageCommand) {
	blocks := fence.FindAllStringSubmatchIndex(page, -1)
	betweenPages := ""
	for i, b := range blocks {
		lang, text := page[b[2]:b[3]], page[b[4]:b[5]]
		if i > 0 && strings.Contains(page[blocks[i-1][1]:b[0]], pageBreak) {
			script += betweenPages
		}
		if name := fileName.FindStringSubmatch(text); name != nil {
			script += "cat >" + name[1] + " <<'END OF FILE'\n" + text + "END OF FILE\n"
		}
		if lang != "sh" {
			continue
		}
		if m := interpreter.FindString(text); m != "" {
			testutil.NeedProgram(t, m)
		}
		c := pageCommand{text: text}
		if i+1 < len(blocks) {
			next := blocks[i+1]
			lang := page[next[2]:next[3]]
			if (lang == "" || lang == "json") && strings.TrimSpace(page[b[1]:next[0]]) == "" {
				c.start, c.end = next[4], next[5]
			}
		}
		commands = append(commands, c)
		if strings.Contains(text, "rlstore serve") {
			script += "[ -z \"$dev\" ] || { kill $dev; wait $dev; dev=; }\n"
		}
		if strings.HasPrefix(text, productionExports) {
			exports := strings.Join(exportCommand.FindAllString(text, -1), "")
			script += "start_production\n(\n" + exports + "await-leaders\n) || exit\n"
			betweenPages = "check_page\n" + exports // the worst case: the reader has just worked on that cluster
		}
		script += fmt.Sprintf("note_time start%d\n", len(commands)-1)
		if backgroundDev.MatchString(text) {
			script += devCommand.ReplaceAllLiteralString(text, "rlstore dev $dev_ports") + "await_dev\n"
		} else {
			script += devCommand.ReplaceAllString(text, "start_dev")
		}
		script += "printf '" + exitCodeMark + "%s" + exitCodeMark + "' $?\n"
		script += fmt.Sprintf("note_time end%d\n", len(commands)-1)
	}
	ownNodes := startsNodes.MatchString(script)
	if !ownNodes || strings.Contains(page, "\nmake dev\n") {
		script = "start_dev >/dev/null\n" + script
	}
	return script, commands
}

// runScript runs script in an empty directory, and returns what it printed. It kills
// everything that the script has left in the background.
func runScript(t *testing.T, script, env string, limit time.Duration) string {
	dir := t.TempDir()
	out, err := os.Create(filepath.Join(t.TempDir(), "out")) // no pipe: background processes would keep it open
	testutil.Must(t, err)
	defer out.Close()
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	cmd := exec.CommandContext(ctx, "bash", "-c", script)
	cmd.Dir, cmd.Stdout, cmd.Stderr = dir, out, out
	isUsersSetting := func(v string) bool { return strings.HasPrefix(v, "RLSTORE_") } // such as a token
	cmd.Env = append(slices.DeleteFunc(os.Environ(), isUsersSetting), env, "HOME="+dir, "TZ=UTC",
		"TMPDIR="+t.TempDir()) // a killed 'rlstore dev' can't delete its data
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	testutil.Must(t, cmd.Start())
	err = cmd.Wait()
	syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
	if err != nil {
		t.Logf("bash: %v", err)
	}
	text, err := os.ReadFile(out.Name())
	testutil.Must(t, err)
	return slowNotice.ReplaceAllString(killedNotice.ReplaceAllString(string(text), ""), "")
}

// killedNotice matches bash's report of a process that a page has killed.
var killedNotice = regexp.MustCompile(`bash: line \d+: +\d+ Killed .*\n`)

// slowNotice matches what a command adds on a busy machine: that it has turned to another node, or its progress.
var slowNotice = regexp.MustCompile(`(no response from \S+; using \S+ in the same cluster|\d+s: restoring\b.*)\n`)

// number matches receipts, ids, numbers and durations. "4m 59s" is a single match, because another run may print "5m".
var number = regexp.MustCompile(`rct_\S+|[0-9a-f]{16,}|\b\d+[dhm] \d+[hms]\b|\b\d[\w.:µ-]*|\d`)

// steadyNumber matches the numbers that are the same in every run: an HTTP status on a line of its own, and what
// is left in a bucket that takes days to refill.
var steadyNumber = regexp.MustCompile(`(?m)^(\d{3})$|(\d+ of \d+ left), full in \d+d(?:$|,)`)

// sameOutput reports whether two outputs contain the same words. It ignores their order, because leaders vary
// from run to run, and it compares only steady numbers.
func sameOutput(want, got string) bool {
	for _, m := range steadyNumber.FindAllStringSubmatch(want, -1) {
		if steady := m[1] + m[2]; strings.Count(got, steady) != strings.Count(want, steady) {
			return false
		}
	}
	words := func(s string) []string {
		isSeparator := func(r rune) bool { return r == ',' || unicode.IsSpace(r) }
		words := strings.FieldsFunc(number.ReplaceAllString(s, "#"), isSeparator)
		slices.Sort(words)
		return words
	}
	return slices.Equal(words(want), words(got))
}
