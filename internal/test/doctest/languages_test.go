//go:build check

package doctest

import (
	"bytes"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/server"
	"github.com/rlstore/rlstore/server/config"
	"github.com/rlstore/rlstore/server/servertest"
)

// The tests in sdk run this page's examples for Node.js and Python, because they install the packages.
const languagesPage = "../../../docs/other-languages.md"

// example is a program from a page.
type example struct {
	file, code string
	command    []string // the file's name is added
}

// codeBlock returns the only block on a page that is in this language and contains text.
func codeBlock(t *testing.T, page, language, text string) string {
	t.Helper()
	var found []string
	blocks := regexp.MustCompile("(?s)```" + language + "\n(.*?)```")
	for _, m := range blocks.FindAllStringSubmatch(testutil.ReadFile(t, page), -1) {
		if strings.Contains(m[1], text) {
			found = append(found, m[1])
		}
	}
	if len(found) != 1 {
		t.Fatalf("%s has %d blocks of %s with %q, want 1", page, len(found), language, text)
	}
	return found[0]
}

// run runs the example in dir, after replacing each old string with the new one that follows it.
func (e example) run(t *testing.T, dir string, oldNew ...string) (output string, err error) {
	t.Helper()
	code := strings.NewReplacer(oldNew...).Replace(e.code)
	testutil.Must(t, os.WriteFile(filepath.Join(dir, e.file), []byte(code), 0o600))
	cmd := exec.CommandContext(t.Context(), e.command[0], append(e.command[1:], e.file)...)
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// wantOutput runs the example, which must succeed and print want.
func (e example) wantOutput(t *testing.T, want, dir string, oldNew ...string) {
	t.Helper()
	if out, err := e.run(t, dir, oldNew...); err != nil || !strings.Contains(out, want) {
		t.Fatalf("%s printed %q (error: %v), want %q", e.file, out, err, want)
	}
}

// needLibrary skips the test unless the program exists and these arguments, which load a library, succeed.
func needLibrary(t *testing.T, program string, args ...string) {
	t.Helper()
	testutil.NeedProgram(t, program)
	if out, err := exec.Command(program, args...).CombinedOutput(); err != nil {
		testutil.SkipOrFail(t, "this needs a library of %s; .ci/run installs it. %q: %v\n%s", program, args, err, out)
	}
}

// createPolicy creates a policy with two tokens per key, which don't come back during the test.
func createPolicy(t *testing.T, node *server.Server) (name string) {
	t.Helper()
	name = strings.ToLower(filepath.Base(t.Name()))
	x := exchange{
		method: "PUT", target: "/v1/policies/" + name, body: `{"limits":[{"rate":2,"per":"24h"}]}`,
		header: parseHeaders([]string{"Content-Type: application/json"}),
	}
	if res, body := x.send(t, node.HTTPURL()); res.StatusCode/100 != 2 {
		t.Fatalf("cannot create the policy %s: %s\n%s", name, res.Status, body)
	}
	return name
}

// rackRequest sends one request through rack-attack, after the page's initializer.
const rackRequest = `
app = Rack::Attack.new(->(_env) { [200, {}, ["hello"]] })
response = Rack::MockRequest.new(Rack::Lint.new(app)).get("/", "REMOTE_ADDR" => "192.0.2.7")
puts "#{response.status} #{response.body}"
`

// The reply to each example's first take is lost. Whether its client then retries or fails, one token is charged.
func TestRedisExamplesChargeOnceAndDenyAtTheLimit(t *testing.T) {
	t.Parallel()
	node := servertest.Start(t, 1, config.Config{Shards: 1, RedisAddr: "127.0.0.1:0"})[0]
	_, port, _ := net.SplitHostPort(node.RedisAddr())
	check := func(t *testing.T, e example, lastAllowed, denied string) {
		dir, policy := t.TempDir(), createPolicy(t, node)
		out, err := e.run(t, dir, "demo", policy, "8090", loseFirstReply(t, node.RedisAddr()))
		t.Logf("after a lost reply: %v\n%s", err, out)
		e.wantOutput(t, lastAllowed, dir, "demo", policy, "8090", port)
		e.wantOutput(t, denied, dir, "demo", policy, "8090", port)
		if out, err := e.run(t, dir, "8090", port); err == nil || !strings.Contains(out, "demo") {
			t.Errorf("%s printed %q (error: %v), want it to fail and name the unknown policy", e.file, out, err)
		}
	}
	const lastAllowed, denied = "allowed, 0 left", "denied, try again in "

	t.Run("ruby", func(t *testing.T) {
		t.Parallel()
		needLibrary(t, "ruby", "-rredis", "-e", "")
		code := codeBlock(t, languagesPage, "ruby", "puts")
		check(t, example{"take.rb", code, []string{"ruby"}}, lastAllowed, denied)
	})
	t.Run("rack-attack", func(t *testing.T) {
		t.Parallel()
		ruby := []string{"ruby", "-rredis", "-rsecurerandom", "-rrack", "-rrack/attack"} // Rails loads these
		needLibrary(t, "ruby", "-rredis", "-rrack/attack", "-e", "")
		code := codeBlock(t, languagesPage, "ruby", "Rack::Attack") + rackRequest
		check(t, example{"app.rb", code, ruby}, "200 hello", "429 Too many requests")
	})
	t.Run("php", func(t *testing.T) {
		t.Parallel()
		needLibrary(t, "php", "--ri", "redis")
		code := codeBlock(t, languagesPage, "php", "RL.TAKE")
		check(t, example{"take.php", code, []string{"php"}}, lastAllowed, denied)
	})
	t.Run("java", func(t *testing.T) {
		t.Parallel()
		testutil.NeedProgram(t, "javac")
		jedis := newClientProject(t, "testdata/jedis")
		jedis.download("copy-dependencies", "-DoutputDirectory=lib")
		code := codeBlock(t, languagesPage, "java", "RL.TAKE")
		check(t, example{"Take.java", code, []string{"java", "-cp", jedis.dir + "/lib/*"}}, lastAllowed, denied)
	})
}

// loseFirstReply relays connections from the port that it returns to addr. When the node answers the first RL.TAKE,
// it closes the connection instead of passing the reply on.
func loseFirstReply(t *testing.T, addr string) (port string) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	testutil.Must(t, err)
	var relays sync.WaitGroup
	var lost atomic.Bool
	t.Cleanup(func() {
		l.Close()
		relays.Wait()
		testutil.Equal(t, "a reply was lost", lost.Load(), true)
	})
	relay := func(client net.Conn) {
		defer client.Close()
		node, err := net.Dial("tcp", addr)
		if err != nil {
			t.Error(err)
			return
		}
		relays.Go(func() {
			io.Copy(node, client)
			node.Close()
		})
		for buf := make([]byte, 4096); ; {
			n, err := node.Read(buf)
			isDecision := bytes.HasPrefix(buf[:n], []byte("*5\r\n"))
			if err != nil || isDecision && !lost.Swap(true) {
				return
			}
			client.Write(buf[:n])
		}
	}
	relays.Go(func() {
		for {
			client, err := l.Accept()
			if err != nil {
				return
			}
			relays.Go(func() { relay(client) })
		}
	})
	_, port, _ = net.SplitHostPort(l.Addr().String())
	return port
}
