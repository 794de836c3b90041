package respapi

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/rlstore/rlstore/api"
)

// version is the Redis version whose replies we copy.
const version = "7.0.15"

// need is what a command requires of the caller.
type need int

const (
	nothing      need = iota
	anyToken          // with the role take
	noNamespaces      // because the caller brings its own limits
)

var commands = map[string]struct {
	need
	least, most int // arguments
	run         func(c *conn, args []string) any
}{
	"RL.TAKE":     {anyToken, 2, 4, (*conn).take},
	"CL.THROTTLE": {noNamespaces, 4, 5, (*conn).throttle},
	"EVALSHA":     {noNamespaces, 2, maxWords, (*conn).evalSHA},
	"EVAL":        {noNamespaces, 2, maxWords, (*conn).eval},
	"SCRIPT":      {anyToken, 1, maxWords, (*conn).script},
	"DEL":         {noNamespaces, 1, maxWords, (*conn).del},

	"AUTH":    {nothing, 1, 2, func(c *conn, args []string) any { return c.auth(args[len(args)-1]) }},
	"HELLO":   {nothing, 0, 6, (*conn).hello},
	"QUIT":    {nothing, 0, 0, func(c *conn, _ []string) any { c.quit = true; return replyOK }},
	"PING":    {anyToken, 0, 1, (*conn).ping},
	"ECHO":    {anyToken, 1, 1, (*conn).ping},
	"SELECT":  {anyToken, 1, 1, (*conn).selectDB},
	"CLIENT":  {anyToken, 1, maxWords, (*conn).client},
	"COMMAND": {anyToken, 0, maxWords, (*conn).command},
	"INFO": {anyToken, 0, maxWords, func(*conn, []string) any {
		return "# Server\r\nredis_version:" + version + "\r\nredis_mode:standalone\r\nserver_name:rlstore\r\nloading:0\r\nrole:master\r\n"
	}},
}

var supported = strings.Join(slices.Sorted(maps.Keys(commands)), ", ")

func (c *conn) run(words []string) any {
	name, args := strings.ToUpper(words[0]), words[1:]
	cmd, known := commands[name]
	switch {
	case !known:
		// A web page could put commands into an HTTP body.
		c.quit = name == "POST" || name == "HOST:"
		return fmt.Errorf("ERR unknown command '%.40s'; rlstore supports %s", words[0], supported)
	case len(args) < cmd.least || len(args) > cmd.most:
		return fmt.Errorf("ERR wrong number of arguments for '%s' command", strings.ToLower(name))
	case cmd.need != nothing:
		if err := c.authorize(); err != nil {
			return err
		}
		if cmd.need == noNamespaces && len(c.token.Namespaces) > 0 {
			return api.NewProblem(api.Forbidden, "a token with namespaces can only use RL.TAKE")
		}
	}
	return cmd.run(c, args)
}

// authorize checks the token once per batch, because it may expire or be revoked.
func (c *conn) authorize() (err error) {
	if c.token == nil {
		if c.token, c.caller, err = c.Authorize(c.secret, c.addr, api.RoleTake); err != nil {
			c.token = nil
		}
	}
	return err
}

func (c *conn) auth(secret string) any {
	if _, _, err := c.Authorize(secret, c.addr, api.RoleTake); err != nil && api.AsProblem(err).Code == api.Unauthorized {
		return errors.New("WRONGPASS the password must be a valid rlstore token")
	} else if err != nil {
		return err
	}
	c.finish() // as the previous caller
	c.secret, c.token = secret, nil
	return replyOK
}

func (c *conn) hello(args []string) any {
	resp3 := c.resp3
	if len(args) > 0 {
		if args[0] != "2" && args[0] != "3" {
			return errors.New("NOPROTO unsupported protocol version; use 2 or 3")
		}
		resp3, args = args[0] == "3", args[1:]
	}
	for len(args) > 0 {
		switch option := strings.ToUpper(args[0]); {
		case option == "AUTH" && len(args) >= 3:
			if reply := c.auth(args[2]); reply != replyOK {
				return reply
			}
			args = args[3:]
		case option == "SETNAME" && len(args) >= 2:
			c.name, args = fmt.Sprintf("%.128s", args[1]), args[2:]
		default:
			return errors.New("ERR syntax error; use HELLO [version [AUTH name token] [SETNAME name]]")
		}
	}
	if err := c.authorize(); err != nil {
		return err
	}
	c.finish() // in the previous protocol
	proto := 2
	c.resp3 = resp3
	if resp3 {
		proto = 3
	}
	return pairs{"server", "redis", "version", version, "proto", proto, "id", c.id, "mode", "standalone", "role", "master", "modules", array{}}
}

func (*conn) ping(args []string) any {
	if len(args) == 0 {
		return status("PONG")
	}
	return args[0]
}

func (*conn) selectDB(args []string) any {
	if args[0] != "0" {
		return errors.New("ERR DB index is out of range; rlstore only has database 0")
	}
	return replyOK
}

func (c *conn) client(args []string) any {
	switch sub := strings.ToUpper(args[0]); {
	case sub == "SETNAME" && len(args) == 2:
		c.name = fmt.Sprintf("%.128s", args[1])
		return replyOK
	case sub == "GETNAME" && c.name == "":
		return nil
	case sub == "GETNAME":
		return c.name
	case sub == "SETINFO":
		return replyOK
	case sub == "ID":
		return c.id
	}
	return errors.New("ERR unknown subcommand; rlstore supports CLIENT SETNAME, GETNAME, SETINFO and ID")
}

// command answers COMMAND without listing any commands. Clients only ask in order to offer hints.
func (*conn) command(args []string) any {
	if len(args) > 0 && strings.EqualFold(args[0], "DOCS") {
		return pairs{}
	}
	return array{}
}
