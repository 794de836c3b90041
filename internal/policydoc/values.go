package policydoc

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/describe"
	"github.com/rlstore/rlstore/internal/policy"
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

var (
	digits   = regexp.MustCompile(`^-?(0|[1-9][0-9]*)$`)
	fraction = regexp.MustCompile(`^[0-9]*\.[0-9]*[1-9][0-9]*$`)
	days     = regexp.MustCompile(`^[0-9]{1,6}d$`)
)

const quotedStyle = yaml.SingleQuotedStyle | yaml.DoubleQuotedStyle | yaml.LiteralStyle | yaml.FoldedStyle

// readWholeNumber returns the whole number in n, which must be 1 to limit.
func (c *checker) readWholeNumber(n *yaml.Node, path string, limit int64) (int64, bool) {
	switch {
	case n.Kind != yaml.ScalarNode:
		c.errorf(n, path, "must be a whole number, not %s", kindOf(n))
	case n.Style&quotedStyle != 0 && digits.MatchString(n.Value):
		c.errorf(n, path, "must be a number, not text; remove the quotes")
	case n.ShortTag() == "!!null":
		c.errorf(n, path, noValue)
	case n.Style&quotedStyle != 0 || !digits.MatchString(n.Value):
		c.errorf(n, path, "must be a whole number such as 100, not %s", quote(n.Value))
	default:
		v, err := strconv.ParseInt(n.Value, 10, 64)
		if v < 1 {
			c.errorf(n, path, "must be at least 1, not %s", clip(n.Value))
		} else if err != nil || v > limit {
			c.errorf(n, path, "must be at most %d, not %s", limit, clip(n.Value))
		} else {
			return v, true
		}
	}
	return 0, false
}

// readDuration returns the duration in n, which must be low to high.
func (c *checker) readDuration(n *yaml.Node, path string, low, high api.Duration) (api.Duration, bool) {
	switch {
	case n.Kind != yaml.ScalarNode:
		c.errorf(n, path, "must be a duration such as 1s or 24h, not %s", kindOf(n))
	case n.ShortTag() == "!!null":
		c.errorf(n, path, noValue)
	case digits.MatchString(n.Value):
		c.errorf(n, path, "missing unit; write %ss or %sms, for example", clip(n.Value), clip(n.Value))
	case days.MatchString(n.Value):
		count, _ := strconv.Atoi(strings.TrimSuffix(n.Value, "d"))
		c.errorf(n, path, "days aren't supported; write %dh instead of %s", 24*count, n.Value)
	case n.Value == "month":
		c.errorf(n, path, "only fixed_window limits can use month; write a duration such as 24h")
	default:
		v, err := time.ParseDuration(n.Value)
		if err != nil {
			c.errorf(n, path, "invalid duration %s; use a value such as 500ms, 1m30s or 24h", quote(n.Value))
		} else if d := api.Duration(v); d < low || d > high {
			c.errorf(n, path, "must be %s to %s, not %s", low, high, d)
		} else {
			return d, true
		}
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
	switch {
	case !ok:
	case slices.Contains(ch, s):
		return s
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
