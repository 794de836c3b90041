package redis

import (
	"errors"
	"fmt"
	"strings"

	"github.com/rlstore/rlstore/api"
)

// redisVersion is the Redis release whose replies we imitate.
const redisVersion = "7.0.15"

// auth handles AUTH [name] token. It ignores the name.
func (c *conn) auth(args []string) any {
	secret := args[len(args)-1]
	if _, err := c.Guard.AdmitToken(secret, c.addr); err != nil {
		switch api.AsProblem(err).Code {
		case api.Unauthorized:
			return errors.New("WRONGPASS the password must be a valid rlstore access token")
		case api.NoLeader:
			// The token may be valid. Clients send it only once per connection, so make them connect again.
			c.closing = true
		}
		return err
	}
	c.authTimer.Stop()
	c.finishBatch() // queued requests belong to the previous caller
	c.secret, c.identity = secret, nil
	return replyOK
}

// hello handles HELLO [version [AUTH name token] [SETNAME name]].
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
			if reply := c.auth(args[1:3]); reply != replyOK {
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
	c.finishBatch() // earlier commands get their replies in the previous protocol
	proto := 2
	c.resp3 = resp3
	if resp3 {
		proto = 3
	}
	return pairs{
		"server", "redis", "version", redisVersion, "proto", proto, "id", c.id,
		"mode", "standalone", "role", "master", "modules", array{},
	}
}

func (*conn) ping(args []string) any {
	if len(args) == 0 {
		return simpleString("PONG")
	}
	return args[0]
}

func (c *conn) selectDB(args []string) any {
	var p argParser
	db := p.wholeNumber("the database", args[0])
	if p.err != nil {
		return p.err
	}
	c.db = db
	return replyOK
}

func (c *conn) clientCommand(args []string) any {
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

// listCommands answers COMMAND without describing any commands. Clients only ask in order to offer hints.
func (*conn) listCommands(args []string) any {
	if len(args) == 0 {
		return array{}
	}
	switch strings.ToUpper(args[0]) {
	case "COUNT":
		return len(commandNames)
	case "DOCS":
		return pairs{}
	case "INFO":
		return make(array, len(args)-1) // a null for each name
	}
	return array{}
}

func (*conn) info([]string) any {
	return "# Server\r\nredis_version:" + redisVersion + "\r\nredis_mode:standalone\r\n" +
		"server_name:rlstore\r\nloading:0\r\nrole:master\r\n"
}

func (c *conn) quit([]string) any {
	c.closing = true
	return replyOK
}
