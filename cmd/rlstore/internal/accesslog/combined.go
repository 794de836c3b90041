package accesslog

import (
	"bytes"
	"regexp"

	"github.com/rlstore/rlstore/internal/util/clientip"
)

// combinedFormat is the default of nginx and Apache. What follows the status is optional, so the common format and
// formats with more fields work too. The address may follow a prefix: a virtual host, or what syslog, Kubernetes,
// Docker Compose and grep add.
//
//	192.0.2.7 - ann [10/Oct/2026:13:55:36 +0200] "GET /a?b=c HTTP/1.1" 200 2326 "-" "curl/8.5.0"
type combinedFormat struct{}

var nameAddress, nameUser, namePath, nameTime = []byte("address"), []byte("user"), []byte("path"), []byte("time")

var nameForwarded, namePeer = []byte("forwarded_for"), []byte("ClientAddr")

var (
	space = []byte(" ")

	timeStart    = regexp.MustCompile(` \[\d\d/\w{3}/`) // before a line's time, it is left from a line that was cut off
	requestStart = regexp.MustCompile(` \[\d\d/\w{3}/[^\]"]*\] "`)
	hostName     = regexp.MustCompile(`(?:^|:)(\w[\w.-]*|unix:)$`)
)

func (combinedFormat) String() string { return "in the combined format" }

func (combinedFormat) split(line []byte, visit func(name, value []byte)) bool {
	head, rest, _ := bytes.Cut(line, []byte(`] "`))
	open, end := bytes.LastIndex(head, []byte(" [")), closingQuote(rest)
	if open < 0 || end < 0 {
		return false
	}
	who := head[:open]
	first, _, _ := bytes.Cut(who, space)
	if bytes.Count(who, space) < 2 || bytes.ContainsRune(first, '"') ||
		bytes.ContainsRune(who, '[') && (timeStart.Match(who) || bytes.Contains(who, []byte(", client: "))) { // an error log
		return false
	}
	address, user := findCaller(who)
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
	if tail := rest[end+1:]; bytes.Count(tail, []byte(`"`)) >= 6 {
		var buffer [8][]byte
		switch w := splitWords(tail, buffer[:]); {
		case len(w) > 4 && isQuoted(w[4]) && (endsInAddress(w[4][1:]) || hasAddress(w[4][1:])): // nginx's main format
			visit(nameForwarded, w[4][1:])
		case len(w) == 8 && isQuoted(w[5]) && isQuoted(w[6]) && bytes.HasSuffix(w[7], []byte("ms")): // Traefik
			visit(namePeer, unloggedPeer)
		}
	}
	return true
}

// findCaller returns the address and the user in "[PREFIX] ADDRESS IDENT USER", or nil if there is no address. The
// prefix and the user may have spaces, but the ident is nearly always "-".
func findCaller(who []byte) (address, user []byte) {
	if address, user, ok := bytes.Cut(who, []byte(" - ")); ok &&
		!bytes.ContainsAny(address, " :") && !bytes.Contains(user, space) {
		return address, user // most lines
	}
	words := bytes.Fields(who)
	userAfter := func(i int) []byte { return bytes.Join(words[i+2:], space) }
	var host, hostsUser []byte // a server may log names instead of addresses
	for i := 0; i+2 < len(words); i++ {
		hasDash, isLast := string(words[i+1]) == "-", i+3 == len(words)
		if !hasDash && !isLast {
			continue
		}
		if address := addressIn(words[i]); address != nil {
			first := i
			for first > 0 && bytes.HasSuffix(words[first-1], []byte(",")) { // X-Forwarded-For
				first--
			}
			if first < i || bytes.ContainsRune(words[i], ',') {
				address = bytes.Join(words[first:i+1], space)
			}
			return address, userAfter(i)
		}
		// Syslog also writes a dash for each field that it lacks.
		if host == nil && (hasDash || i == 0) && (isLast || string(words[i+2]) != "-") {
			if m := hostName.FindSubmatch(words[i]); m != nil {
				host, hostsUser = m[1], userAfter(i)
			}
		}
	}
	return host, hostsUser
}

// addressIn returns the IP address at the end of a word, or nil. grep puts a file name and a colon before it.
func addressIn(word []byte) []byte {
	const maxPrefixes = 3 // a drive, a file and a line number
	word = word[bytes.LastIndexByte(word, ',')+1:]
	for range maxPrefixes + 1 {
		if clientip.Parse(string(word)).IsValid() {
			return word
		}
		_, word, _ = bytes.Cut(word, []byte(":"))
	}
	return nil
}

// joinedRequests returns how many more requests follow the first one in a line. They can't be read, because nothing
// separates a size such as 51 from an address such as 92.0.2.1.
func joinedRequests(line []byte) int {
	if bytes.Count(line, []byte(`] "`)) < 2 {
		return 0
	}
	return max(0, len(requestStart.FindAllIndex(line, -1))-1)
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
