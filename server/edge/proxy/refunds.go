package proxy

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// refunds has, for each policy, the application's statuses that undo its take, such as "401" and "5xx".
type refunds map[string][]string

var statusList = regexp.MustCompile(`^[1-5](\d\d|xx)(,[1-5](\d\d|xx))*$`)

func parseRefunds(values, checked []string) (refunds, error) {
	rs := refunds{}
	for text := range strings.FieldsSeq(strings.Join(values, " ")) { // an environment variable may list several
		name, list, _ := strings.Cut(text, "=")
		list = strings.ToLower(list)
		if !statusList.MatchString(list) {
			return nil, fmt.Errorf("--proxy-refund: %q is not POLICY=STATUSES; use one like web=401,5xx", text)
		}
		if !slices.Contains(checked, name) {
			return nil, fmt.Errorf("--proxy-refund: the proxy doesn't check the policy %q; "+
				"name one from --proxy-policies or --proxy-route", name)
		}
		rs[name] = append(rs[name], strings.Split(list, ",")...)
	}
	return rs, nil
}

func (rs refunds) cover(policy string, status int) bool {
	list := rs[policy]
	return list != nil && (slices.Contains(list, strconv.Itoa(status)) || slices.Contains(list, classOf(status)))
}

// classOf returns a name such as "5xx". Applications may send any three digits.
func classOf(status int) string { return classes[min(max(status/100, 1), len(classes))-1] }

var classes = []string{"1xx", "2xx", "3xx", "4xx", "5xx"}
