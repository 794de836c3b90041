package accesslog

import "bytes"

// combinedFormat is the default of nginx and Apache. What follows the status is ignored, so the common format and
// formats with more fields work too. The address may follow a virtual host, as in Apache's vhost_combined.
//
//	192.0.2.7 - ann [10/Oct/2026:13:55:36 +0200] "GET /a?b=c HTTP/1.1" 200 2326 "-" "curl/8.5.0"
type combinedFormat struct{}

var nameAddress, nameUser, namePath, nameTime = []byte("address"), []byte("user"), []byte("path"), []byte("time")

func (combinedFormat) String() string { return "in the combined format" }

func (combinedFormat) split(line []byte, visit func(name, value []byte)) bool {
	space := []byte(" ")
	head, rest, _ := bytes.Cut(line, []byte(`] "`))
	open, end := bytes.LastIndex(head, []byte(" [")), closingQuote(rest)
	if open < 0 || end < 0 {
		return false
	}
	address, who, _ := bytes.Cut(head[:open], space)
	ident, user, ok := bytes.Cut(who, space)
	if after, shifted := bytes.CutPrefix(user, []byte("- ")); shifted && string(ident) != "-" {
		address, user = ident, after
	}
	if !ok || bytes.ContainsRune(address, '"') {
		return false
	}
	if string(user) == `""` { // Apache's empty name
		user = nil
	}
	_, target, _ := bytes.Cut(rest[:end], space)
	target, _, _ = bytes.Cut(target, space)
	path, _, _ := bytes.Cut(target, []byte("?"))
	visit(nameAddress, address)
	visit(nameUser, user)
	visit(namePath, path)
	visit(nameTime, head[open+2:])
	return true
}

// closingQuote returns the index of the first quote that is not escaped, or -1.
func closingQuote(text []byte) int {
	for i := 0; i < len(text); i++ {
		switch text[i] {
		case '\\':
			i++
		case '"':
			return i
		}
	}
	return -1
}
