package respapi

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/rlstore/rlstore/api"
)

// privilege is what a command requires of the caller.
type privilege int

const (
	noToken          privilege = iota
	takeRole                   // a token with the take role
	unscopedTakeRole           // the same, but not limited to namespaces: a caller's own limits have no namespace
)

// commands lists the supported commands. run returns a reply for [appendReply], or a [pendingReply].
var commands = map[string]struct {
	needs            privilege
	minArgs, maxArgs int
	run              func(c *conn, args []string) any
}{
	// Rate limiting.
	"RL.TAKE":     {takeRole, 2, 4, (*conn).take},
	"CL.THROTTLE": {unscopedTakeRole, 4, 5, (*conn).throttle},
	"EVALSHA":     {unscopedTakeRole, 2, maxWords, (*conn).evalSHA},
	"EVAL":        {unscopedTakeRole, 2, maxWords, (*conn).eval},
	"SCRIPT":      {takeRole, 1, maxWords, (*conn).script},
	"DEL":         {unscopedTakeRole, 1, maxWords, (*conn).del},

	// Client libraries send these to manage their connections.
	"AUTH":    {noToken, 1, 2, (*conn).auth},
	"HELLO":   {noToken, 0, 6, (*conn).hello},
	"QUIT":    {noToken, 0, 0, (*conn).quit},
	"PING":    {takeRole, 0, 1, (*conn).ping},
	"ECHO":    {takeRole, 1, 1, (*conn).ping},
	"SELECT":  {takeRole, 1, 1, (*conn).selectDB},
	"CLIENT":  {takeRole, 1, maxWords, (*conn).clientCommand},
	"COMMAND": {takeRole, 0, maxWords, (*conn).listCommands},
	"INFO":    {takeRole, 0, maxWords, (*conn).info},
}

var commandNames = strings.Join(slices.Sorted(maps.Keys(commands)), ", ")

// run checks and runs one command, and returns its reply.
func (c *conn) run(words []string) any {
	name, args := strings.ToUpper(words[0]), words[1:]
	cmd, known := commands[name]
	switch {
	case !known:
		// Hang up on HTTP requests, because a malicious web page could put commands in the body.
		c.closing = name == "POST" || name == "HOST:"
		return fmt.Errorf("ERR unknown command '%.40s'; rlstore supports %s", words[0], commandNames)
	case len(args) < cmd.minArgs || len(args) > cmd.maxArgs:
		return fmt.Errorf("ERR wrong number of arguments for '%s' command", strings.ToLower(name))
	case cmd.needs != noToken:
		if err := c.authorize(); err != nil {
			return err
		}
		if cmd.needs == unscopedTakeRole && !c.identity.SeesAll() {
			return api.NewProblem(api.Forbidden, "an access token with namespaces can only use RL.TAKE")
		}
	}
	return cmd.run(c, args)
}

// authorize checks the token once per batch, because it may expire or be revoked.
func (c *conn) authorize() error {
	if c.identity != nil {
		return nil
	}
	identity, err := c.Guard.AdmitToken(c.secret, c.addr, api.RoleTake)
	if err == nil {
		c.identity = &identity
	}
	return err
}
