package policydoc

import (
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/wire"
)

// readWarnAt reads one share, a list of them, or a text such as "80%,100%". It returns such a text, in ascending order.
func (c *checker) readWarnAt(n *yaml.Node, path string) string {
	texts := strings.Split(n.Value, ",")
	if n.Kind == yaml.SequenceNode {
		texts = nil
		for i, v := range n.Content {
			if c.checkPlain(v, fmt.Sprintf("%s[%d]", path, i)) {
				texts = append(texts, v.Value)
			}
		}
	}
	var shares []uint8
	for _, text := range texts {
		switch share := parseShare(text); {
		case share == 0:
			c.errorf(n, path, "must be a whole percentage from 1%% to 100%%, such as 80%%")
		case slices.Contains(shares, share):
			c.errorf(n, path, "duplicate value %d%%", share)
		case len(shares) == wire.MaxWarnAt:
			c.errorf(n, path, "too many shares: %d; the maximum is %d", len(texts), wire.MaxWarnAt)
		default:
			shares = append(shares, share)
			continue
		}
		return ""
	}
	slices.Sort(shares)
	for i, share := range shares {
		texts[i] = fmt.Sprintf("%d%%", share)
	}
	return strings.Join(texts, ",")
}

func (c *checker) readHeadroom(n *yaml.Node, path string) string {
	share := parseShare(n.Value)
	if share == 0 || share == 100 {
		c.errorf(n, path, "must be a whole percentage from 1%% to 99%%, such as 20%%")
		return ""
	}
	return fmt.Sprintf("%d%%", share)
}

// parseShare is like [policy.ParsePercent], but allows spaces around the number.
func parseShare(text string) uint8 {
	number, ok := strings.CutSuffix(strings.TrimSpace(text), "%")
	if !ok {
		return 0
	}
	return policy.ParsePercent(strings.TrimSpace(number) + "%")
}
