package policydoc

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/policy/describe"
	"github.com/rlstore/rlstore/internal/text/human"
)

// readText returns the string in n.
func (c *checker) readText(n *yaml.Node, path string) (string, bool) {
	switch {
	case n.Kind != yaml.ScalarNode:
		c.errorf(n, path, "must be text, not %s", kindOf(n))
	case n.ShortTag() == "!!null":
		c.errorf(n, path, noValue)
	case n.ShortTag() != "!!str":
		c.errorf(n, path, "must be text, not %s; put it in quotes", kindOf(n))
	default:
		return n.Value, true
	}
	return "", false
}

const noValue = "missing value; add one or remove the field"

const quotedStyle = yaml.SingleQuotedStyle | yaml.DoubleQuotedStyle | yaml.LiteralStyle | yaml.FoldedStyle

// readWholeNumber returns the whole number in n, which must be 1 to limit.
func (c *checker) readWholeNumber(n *yaml.Node, path string, limit int64) (int64, bool) {
	v, err := human.Int(n.Value)
	if n.ShortTag() == "!!str" { // no tool reads quoted text as octal
		v, err = human.PaddedInt(n.Value)
	}
	fits := func(text string) bool {
		v, err := human.Int(text)
		return err == nil && v >= 1 && v <= limit
	}
	switch advice := adviceFor(err, fits, fmt.Sprintf("write a number from 1 to %d", limit)); {
	case n.Kind != yaml.ScalarNode:
		c.errorf(n, path, "must be a whole number, not %s", kindOf(n))
	case n.ShortTag() == "!!null":
		c.errorf(n, path, noValue)
	case advice != "":
		c.errorf(n, path, "invalid number %s: %s", quote(n.Value), advice)
	case err != nil && err != human.ErrRange:
		c.errorf(n, path, "must be a whole number such as %d, not %s", min(100, limit), quote(n.Value))
	case err == nil && v < 1, strings.HasPrefix(n.Value, "-"):
		c.errorf(n, path, "must be at least 1, not %s", clip(n.Value))
	case err != nil || v > limit:
		c.errorf(n, path, "must be at most %d, not %s", limit, clip(n.Value))
	default:
		return v, true
	}
	return 0, false
}

// readBool returns the truth value in n. It also accepts the words of YAML 1.1.
func (c *checker) readBool(n *yaml.Node, path string) bool {
	switch strings.ToLower(n.Value) {
	case "true", "yes", "on":
		return true
	case "false", "no", "off":
	default:
		c.errorf(n, path, "must be true or false, not %s", kindOf(n))
	}
	return false
}

// isZero reports whether n is the number 0, in any form.
func isZero(n *yaml.Node) bool {
	v, err := human.Int(n.Value)
	return err == nil && v == 0
}

// unlimited matches how people write that there is no limit. readWholeNumber rejects all of them.
var unlimited = regexp.MustCompile(`(?i)^(-1|unlimited|no.?limit|none|null|off|false|\.?inf|infinite|infinity|∞)$`)

// adviceFor returns the cause of a [human.Unclear] error with the options that fit the field, or with fallback if
// none does. It returns "" for other errors.
func adviceFor(err error, fits func(option string) bool, fallback string) string {
	e, ok := errors.AsType[*human.Unclear](err)
	if !ok {
		return ""
	}
	options := slices.DeleteFunc(slices.Clone(e.Options), func(s string) bool { return !fits(s) })
	if len(options) == 0 && len(e.Options) > 0 {
		return e.Cause + "; " + fallback
	}
	return (&human.Unclear{Cause: e.Cause, Options: options}).Error()
}

// readDuration returns the duration in n, which must be low to high.
func (c *checker) readDuration(n *yaml.Node, path string, low, high api.Duration) (api.Duration, bool) {
	v, err := human.Duration(n.Value)
	fits := func(text string) bool {
		v, err := human.Duration(text)
		return err == nil && api.Duration(v) >= low && api.Duration(v) <= high
	}
	switch advice := adviceFor(err, fits, fmt.Sprintf("write a duration from %s to %s", low, high)); {
	case n.Kind != yaml.ScalarNode:
		c.errorf(n, path, "must be a duration such as 1s or 24h, not %s", kindOf(n))
	case n.ShortTag() == "!!null":
		c.errorf(n, path, noValue)
	case advice != "":
		c.errorf(n, path, "invalid duration %s: %s", quote(n.Value), advice)
	case err == human.ErrRange:
		c.errorf(n, path, "must be %s to %s, not %s", low, high, clip(n.Value))
	case err != nil:
		examples := slices.DeleteFunc([]string{"500ms", "30s", "1m30s", "24h"}, func(s string) bool { return !fits(s) })
		c.errorf(n, path, "invalid duration %s; use a value such as %s", quote(n.Value), describe.Or(examples))
	case api.Duration(v) < low || api.Duration(v) > high:
		c.errorf(n, path, "must be %s to %s, not %s", low, high, api.Duration(v))
	default:
		return api.Duration(v), true
	}
	return 0, false
}

// readList reads a list of distinct strings with read. It returns nil for an empty list.
func (c *checker) readList(n *yaml.Node, path, example string, read func(n *yaml.Node, path string) string) []string {
	if n.Kind != yaml.SequenceNode {
		c.errorf(n, path, "must be a list such as [%s], not %s", example, kindOf(n))
		return nil
	}
	var list []string
	for i, v := range n.Content {
		at, before := fmt.Sprintf("%s[%d]", path, i), len(c.errs)
		if !c.checkPlain(v, at) {
			continue
		}
		switch s := read(v, at); {
		case len(c.errs) > before:
		case slices.Contains(list, s):
			c.errorf(v, at, "duplicate value %s", quote(s))
		default:
			list = append(list, s)
		}
	}
	return list
}

// readKey returns the key in n.
func (c *checker) readKey(n *yaml.Node, path string) string {
	if n.Style&quotedStyle == 0 && human.IsRounded(n.Value) {
		c.errorf(n, path, "%s looks like a number that a spreadsheet has rounded; load the original file with this "+
			"column as text, or put quotes around the key if it is right", quote(n.Value))
		return ""
	}
	if n.Kind == yaml.MappingNode && n.Style&yaml.FlowStyle != 0 && len(n.Content) > 0 {
		c.errorf(n, path, `must be text, not a mapping; a key that begins with { needs quotes, as in "{acme}"`)
		return ""
	}
	key, ok := c.readText(n, path)
	if ok {
		c.addProblem(n, path, api.CheckKey(key))
	}
	return key
}

// readChoice returns the value in n, or the default if it is invalid.
func (c *checker) readChoice(n *yaml.Node, path string, ch policy.Choices) string {
	s, ok := n.Value, true // skip readText for numbers and booleans: its advice to add quotes would not help
	if n.Kind != yaml.ScalarNode || n.ShortTag() == "!!null" {
		s, ok = c.readText(n, path)
	}
	switch choice, known := human.Choice(s, ch...); {
	case !ok:
	case known:
		n.Value = choice // for later checks of n
		return choice
	default:
		c.errorf(n, path, "invalid %s %s; use %s",
			path[strings.LastIndexByte(path, '.')+1:], quote(s), describe.Or(ch))
	}
	return ch[0]
}

// readMillis is like readDuration, but accepts only whole milliseconds, which log entries store.
func (c *checker) readMillis(n *yaml.Node, path string, low, high api.Duration) api.Duration {
	d, ok := c.readDuration(n, path, low, high)
	if ok && time.Duration(d)%time.Millisecond != 0 {
		c.errorf(n, path, "must be a whole number of milliseconds, not %s", d)
		return 0
	}
	return d
}
