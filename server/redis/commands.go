package redis

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/rlstore/rlstore/api"
)

// Whether a command works before AUTH. The cluster checks what a token may do.
const public, private = true, false

// commands lists the supported commands. run returns a reply for [appendReply], or a [pendingReply].
var commands = map[string]struct {
	public           bool
	minArgs, maxArgs int
	run              func(c *conn, args []string) any
}{
	// Rate limiting.
	"RL.TAKE":     {private, 2, 4, (*conn).take},
	"CL.THROTTLE": {private, 4, 5, (*conn).throttle},
	"EVALSHA":     {private, 2, maxWords, (*conn).evalSHA},
	"EVAL":        {private, 2, maxWords, (*conn).eval},
	"SCRIPT":      {private, 1, maxWords, (*conn).script},
	"DEL":         {private, 1, maxWords, (*conn).del},

	// Client libraries send these to manage their connections.
	"AUTH":    {public, 1, 2, (*conn).auth},
	"HELLO":   {public, 0, 6, (*conn).hello},
	"QUIT":    {public, 0, 0, (*conn).quit},
	"PING":    {private, 0, 1, (*conn).ping},
	"ECHO":    {private, 1, 1, (*conn).ping},
	"SELECT":  {private, 1, 1, (*conn).selectDB},
	"CLIENT":  {private, 1, maxWords, (*conn).clientCommand},
	"COMMAND": {private, 0, maxWords, (*conn).listCommands},
	"INFO":    {private, 0, maxWords, (*conn).info},

	// These only reject transactions. They are public, so that MULTI can't fail and let the next commands run.
	"MULTI":   {public, 0, maxWords, (*conn).multi},
	"EXEC":    {public, 0, 0, (*conn).exec},
	"DISCARD": {public, 0, 0, (*conn).discard},
}

// commandNames is set by init, because a command uses it.
var commandNames []string

func init() { commandNames = slices.Sorted(maps.Keys(commands)) }

// run runs one command, and returns its reply.
func (c *conn) run(words []string) any {
	name, args := strings.ToUpper(words[0]), words[1:]
	reply := c.dispatch(name, words)
	if p, ok := reply.(*api.Problem); ok && p.Code == api.InvalidRequest {
		reply = rejection{error: p, reason: reasonArguments}
	}
	if r, ok := reply.(rejection); ok {
		c.noteRejection(name, args, r)
	}
	return reply
}

// dispatch checks the command with this name, and calls it.
func (c *conn) dispatch(name string, words []string) any {
	cmd, known := commands[name]
	args := words[1:]
	// Hang up on HTTP requests, because a malicious web page could put commands in the body.
	c.closing = name == "POST" || name == "HOST:" || !known && len(args) == 2 && strings.HasPrefix(args[1], "HTTP/1.")
	switch {
	case c.transaction.refuses(name):
		return errTransaction
	case !known:
		return rejection{reason: reasonCommand, error: fmt.Errorf(
			"ERR unknown command '%.40s'; rlstore supports %s", words[0], strings.Join(commandNames, ", "))}
	case len(args) < cmd.minArgs || len(args) > cmd.maxArgs:
		return rejection{reason: reasonArguments, error: fmt.Errorf(
			"ERR wrong number of arguments for '%s' command", strings.ToLower(name))}
	case !cmd.public:
		if err := c.authorize(); err != nil {
			return err
		}
	}
	return cmd.run(c, args)
}

// authorize checks the token once per batch, because it may expire or be revoked.
func (c *conn) authorize() error {
	if c.identity != nil {
		return nil
	}
	identity, err := c.Guard.AdmitToken(c.secret, c.addr)
	if err == nil {
		c.identity = &identity
	}
	return err
}
