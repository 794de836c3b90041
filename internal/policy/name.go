package policy

import (
	"regexp"
	"strings"

	"github.com/rlstore/rlstore/api"
)

// AdHocLabel stands for all inline and external limits in metrics and rankings.
const AdHocLabel = "inline"

// NameRule describes [IsNamePart] in errors.
const NameRule = "use 1 to 64 characters from a-z, 0-9, '.', '_' and '-', starting with a letter or digit"

// CheckName returns an [api.InvalidRequest] problem if name is not a valid policy name,
// such as "api" or "team/api".
func CheckName(name string) error {
	ns, rest, ok := strings.Cut(name, "/")
	switch {
	case ok && api.IsReservedWord(rest):
		return api.NewProblem(api.InvalidRequest, "invalid policy name %.80q: the word %s is reserved", name, rest)
	case !IsNamePart(ns) || ok && !IsNamePart(rest):
		return api.NewProblem(api.InvalidRequest,
			"invalid policy name %.80q: %s; you can add a namespace, as in team/api", name, NameRule)
	}
	return nil
}

// IsNamePart reports whether s is valid as a namespace, or as the name of a policy or a limit.
var IsNamePart = regexp.MustCompile(`^[a-z0-9][a-z0-9._-]{0,63}$`).MatchString
