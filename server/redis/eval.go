package redis

import (
	"crypto/sha1"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/rlstore/rlstore/api"
)

// script imitates a Lua script. The first key names the bucket.
type script struct {
	keys, args int // how many the script expects
	run        func(c *conn, key string, args []string) any
}

// Scripts are the Lua scripts that we imitate, by SHA-1.
type Scripts map[string]*script

var (
	redisRate = &script{1, 4, (*conn).allowN}
	spring    = &script{2, 4, (*conn).springScript}
	traefik   = &script{1, 5, (*conn).traefikScript}
)

var builtInScripts = Scripts{
	"f52a5b566060d79fd321d695df55bc918339c4aa": redisRate,                   // v9.1.2 and v10
	"054143318f521948424aa25df61d7f7ba835a9d7": {1, 4, (*conn).allowAtMost}, // the same
	"0ad5736ed1c04aae6ec194376c784b89b8c08a7a": spring,                      // Spring Cloud Gateway 4.3.0 to 5.1.1
	"775635cca91092477cbcee85fd800accb6adc4b2": spring,                      // from 4.0.1
	"76a566c51f92d8f643d16e0ef0101663d5380dba": spring,                      // from 3.0.6
	"9d491aea731237273f4274f9ed9660b432b23791": spring,                      // from 2.2.3
	"eec77786d43c65f7fd568900b5d2b63b692318dc": spring,                      // from 2.0.0.M3
	"7d2a5c0821964964e7f36858db0f3c4a49951c4d": traefik,                     // 3.8.0
	"3d93177e9b9a18f241edddc8d7e7fa1c47ae4eb6": traefik,                     // from 3.6.22 and 3.7.6
	"a82138cfb0cc9aa6e05d666c1f912744aefbe711": traefik,                     // from 3.4.0
}

var (
	scriptKinds = map[string]*script{"traefik": traefik, "spring": spring, "redis_rate": redisRate}
	sha1Pattern = regexp.MustCompile(`^[0-9a-f]{40}$`)
)

// ParseScripts reads entries of the form SHA1=KIND.
func ParseScripts(entries []string) (Scripts, error) {
	scripts := Scripts{}
	for _, entry := range entries {
		sha, kind, _ := strings.Cut(entry, "=")
		sha = strings.ToLower(sha)
		switch s := scriptKinds[kind]; {
		case !sha1Pattern.MatchString(sha):
			return nil, fmt.Errorf("%q must be SHA1=KIND, where SHA1 is the script's hash of 40 hex digits", entry)
		case s == nil:
			return nil, fmt.Errorf("%q must end in =traefik, =spring or =redis_rate", entry)
		case scripts[sha] != nil && scripts[sha] != s:
			return nil, fmt.Errorf("the script %s has two kinds; remove one", sha)
		default:
			scripts[sha] = s
		}
	}
	return scripts, nil
}

// findScript returns nil for an unknown script. A built-in one comes first, because it is more than a guess.
func (s *Server) findScript(sha string) *script {
	sha = strings.ToLower(sha)
	if builtIn := builtInScripts[sha]; builtIn != nil {
		return builtIn
	}
	return s.Scripts[sha]
}

// loadScript returns the hash of a script's source, and a rejection if the script is unknown.
func (s *Server) loadScript(source string) (sha string, err error) {
	sha = fmt.Sprintf("%x", sha1.Sum([]byte(source)))
	if s.findScript(sha) == nil {
		err = rejection{reason: reasonScript, script: sha, error: fmt.Errorf("ERR rlstore doesn't run Lua, and doesn't "+
			"know the script %s. If it is from a new version of redis_rate, Spring Cloud Gateway or Traefik, "+
			"add it with 'rlstore serve --redis-script'; otherwise, use RL.TAKE or CL.THROTTLE", sha)}
	}
	return sha, err
}

// eval handles EVAL source numkeys [key ...] [arg ...].
func (c *conn) eval(args []string) any {
	var err error
	if args[0], err = c.loadScript(args[0]); err != nil {
		return err
	}
	return c.evalSHA(args)
}

// evalSHA handles EVALSHA sha numkeys [key ...] [arg ...].
func (c *conn) evalSHA(args []string) any {
	sha := strings.ToLower(args[0])
	s := c.findScript(sha)
	if s == nil {
		return rejection{
			reason: reasonScript, script: sha1Pattern.FindString(sha), error: errors.New("NOSCRIPT No matching script"),
		}
	}
	if args[1] != strconv.Itoa(s.keys) || len(args) != 2+s.keys+s.args {
		return rejection{reason: reasonArguments, script: sha, error: api.NewProblem(api.InvalidRequest,
			"wrong number of keys or arguments; this script needs %d and %d", s.keys, s.args)}
	}
	return s.run(c, args[2], args[2+s.keys:])
}

func (c *conn) script(args []string) any {
	switch strings.ToUpper(args[0]) {
	case "LOAD":
		sha, err := c.loadScript(args[len(args)-1])
		if err != nil {
			return err
		}
		return sha
	case "EXISTS":
		var found array
		for _, sha := range args[1:] {
			found = append(found, c.findScript(sha) != nil)
		}
		return found
	}
	return errors.New("ERR unknown subcommand; rlstore supports SCRIPT LOAD and SCRIPT EXISTS")
}
