package cli

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/policy/describe"
	"github.com/rlstore/rlstore/internal/policy/hazards"
	"github.com/rlstore/rlstore/internal/text/textfile"
	"github.com/rlstore/rlstore/internal/util/clientip"
	"github.com/rlstore/rlstore/internal/util/keyhash"
)

// AcceptSecret adds the flag --secret to a complete command. With it, the command only ever sees the hash of its key,
// which is the flag --key if there is one, and otherwise the second argument.
func (a *App) AcceptSecret(cmd *cobra.Command) *cobra.Command {
	cmd.Flags().BoolVar(&a.keyIsHashed, "secret", false,
		"hash the key first, as your application does for secrets; use - as KEY to read it from standard input")
	check := cmd.PreRunE
	cmd.PreRunE = func(cmd *cobra.Command, args []string) error {
		if a.keyIsHashed {
			if err := a.hashKey(cmd, args); err != nil {
				return err
			}
		}
		if check == nil {
			return nil
		}
		return check(cmd, args)
	}
	return cmd
}

func (a *App) hashKey(cmd *cobra.Command, args []string) (err error) {
	if flag := cmd.Flags().Lookup("key"); flag != nil {
		hash, err := a.hashOf(cmd, args, flag.Value.String())
		if err != nil {
			return err
		}
		return flag.Value.Set(hash)
	}
	if len(args) < 2 {
		return Usagef("--secret needs a KEY")
	}
	args[1], err = a.hashOf(cmd, args, args[1]) // cobra passes the same slice to RunE
	return err
}

func (a *App) hashOf(cmd *cobra.Command, args []string, secret string) (string, error) {
	if strings.HasSuffix(secret, "*") {
		return "", Usagef("--secret doesn't work with a pattern, because hashes have no common prefix; " +
			"if the key itself ends in *, pass - and type it")
	}
	if secret == "-" {
		line, err := a.readSecret()
		if err != nil && err != io.EOF {
			return "", fmt.Errorf("can't read the key from standard input: %w", err)
		}
		if strings.ContainsAny(line, textfile.Invalid) {
			return "", Usagef("can't read the key from standard input: %v", textfile.ErrInvalid)
		}
		secret = strings.TrimSpace(line)
	}
	if secret == "" {
		return "", Usagef("--secret needs a key, and it is empty")
	}
	hash := keyhash.Of(secret)
	if bearer := keyhash.OfBearer(secret); bearer != "" && len(args) > 0 {
		isRemoval := cmd.Name() == "rm" || cmd.Name() == "void"
		a.bareSecret = &bareSecret{policy: args[0], hash: hash, bearerHash: bearer, isRemoval: isRemoval}
	}
	return hash, nil
}

// bareSecret is a key of --secret that has no scheme. Only the CLI sees that, because it sends the hash.
type bareSecret struct {
	policy, hash, bearerHash string
	isRemoval                bool
}

// check returns an error if the key's holder seems to send it with a scheme, and so has another hash. s may be nil.
func (s *bareSecret) check(ctx context.Context, c *client.Client) error {
	if s == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, hintTimeout)
	defer cancel()
	bare, err := c.Explain(ctx, s.policy, s.hash, 1)
	isInUse := HasSpent(&bare) || bare.BlockedForMS > 0 || bare.PausedForMS > 0
	if err != nil || isInUse || s.isRemoval && HasRecord(&bare) { // after an error, the command says what is wrong
		return nil
	}
	some, all := hazards.Schemes(bare.Check)
	isUnknownCaller := some && !HasRecord(&bare) // it could use either of two headers
	if !all && !isUnknownCaller {
		if bearer, err := c.Explain(ctx, s.policy, s.bearerHash, 1); err != nil || !HasRecord(&bearer) {
			return nil
		}
	}
	return Usagef("policy %s counts callers by their whole Authorization header, which the key alone wouldn't match; "+
		"pass the scheme too, as in 'Bearer KEY'. If this caller sends none, use %s without --secret", s.policy, s.hash)
}

// maxSecret bounds a key on standard input, in bytes.
const maxSecret = 1 << 20

func (a *App) readSecret() (string, error) {
	if !IsTerminal(a.Stdin) {
		line, err := bufio.NewReaderSize(textfile.NewReader(a.Stdin), maxSecret).ReadSlice('\n')
		if err == bufio.ErrBufferFull {
			return "", Usagef("the first line is longer than the maximum of %d MiB", maxSecret>>20)
		}
		return string(line), err
	}
	fd := Descriptor(a.Stdin)
	state, err := term.MakeRaw(fd) // so that Ctrl-C only ends the line, and the echo comes back
	if err != nil {
		return "", err
	}
	defer term.Restore(fd, state)
	return term.NewTerminal(struct {
		io.Reader
		io.Writer
	}{a.Stdin, os.Stderr}, "").ReadPassword("Key: ")
}

// hintTimeout bounds how long a warning can delay a command during an outage.
const hintTimeout = 2 * time.Second

var hashForm = regexp.MustCompile(`^[0-9a-f]{32}$`)

// WarnIfSecret warns if the application seems to use the hash of key, so that a command on the key itself has no effect on
// its requests. Call it before a change, which would leave a record of the key. It returns the hash's state, if that has a record.
func (a *App) WarnIfSecret(ctx context.Context, c *client.Client, policy, key string) *api.Explanation {
	if a.keyIsHashed || key == "" || strings.HasSuffix(key, "*") {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, hintTimeout)
	defer cancel()
	hash := keyhash.Of(key)
	x, err := c.Explain(ctx, policy, hash, 1)
	if err != nil { // the command itself will say what is wrong
		return nil
	}
	if HasRecord(&x) {
		fmt.Fprintf(a.Stderr, "warning: requests with this key seem to count under its hash, %s. "+
			"This command uses the key itself; to use the hash, add --secret\n", hash)
		return &x
	}
	network := clientip.NetworkKey(clientip.Parse(key))
	if network != "" && x.Check != nil && slices.Contains(x.Check.Key, api.KeyNetwork) {
		fmt.Fprintf(a.Stderr, "warning: this policy's check counts that address under the key %s\n", network)
	}
	isSecret := func(source string) bool { return strings.HasPrefix(source, api.KeySecret) }
	hashesKeys := x.Check != nil && slices.ContainsFunc(x.Check.Key, isSecret)
	if !hashesKeys || hashForm.MatchString(key) || clientip.Key(clientip.Parse(key)) != "" {
		return nil
	}
	if own, err := c.Explain(ctx, policy, key, 1); err == nil && !HasRecord(&own) {
		fmt.Fprintln(a.Stderr, "warning: this policy's check hashes secret keys; if this key is one, add --secret")
	}
	return nil
}

// MentionSecret adds advice to a result that has found nothing for a key.
func (a *App) MentionSecret() {
	if !a.keyIsHashed {
		fmt.Fprintln(a.Stderr, "note: if your application hashes this key, add --secret")
	}
}

// HasRecord reports whether the cluster holds anything for exactly this key. A pool or an overflow bucket only shows
// that some key was used.
func HasRecord(x *api.Explanation) bool {
	isOwn := func(o *api.Override) bool { return o != nil && o.Key == x.Key }
	hasBalance := x.Debt > 0 || x.Credits != nil && *x.Credits > 0
	isHeldBack := x.BlockedForMS > 0 || x.PausedForMS > 0
	return HasSpent(x) || hasBalance || isHeldBack || isOwn(x.Override) || isOwn(x.Ban)
}

// HasSpent reports whether the key has used some of its own limits.
func HasSpent(x *api.Explanation) bool {
	return slices.ContainsFunc(x.Limits, func(l api.LimitState) bool {
		isShared := x.Source == api.SourceOverflow || strings.HasPrefix(l.Name, "pool") // only a pool has such names
		return !isShared && (l.Used != nil && *l.Used > 0 || describe.Refill(x, l) > 0)
	})
}
