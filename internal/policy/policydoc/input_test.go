package policydoc

import (
	"encoding/binary"
	"fmt"
	"reflect"
	"regexp"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/text/yamltext"
)

func inUTF16(text string, order binary.AppendByteOrder) string {
	var b []byte
	for _, unit := range utf16.Encode([]rune(text)) {
		b = order.AppendUint16(b, unit)
	}
	return string(b)
}

func mustFormat(t *testing.T, file string) (out string) {
	t.Helper()
	docs, errs := ParseAll([]byte(file))
	if len(errs) > 0 {
		t.Errorf("%q is rejected:\n%s", file, formatErrors(errs))
	}
	for _, d := range docs {
		out += formatPolicy(d.Policy)
	}
	return out
}

func TestOtherFormsAreStoredInTheUsualForm(t *testing.T) {
	const (
		usual = "name: plan/free\nlimits: [{rate: 1500, per: 24h}]\n"
		php   = "{\n\t\"name\":\t\"plan\\/free\",\n\t\"limits\"\n\t: [{\"rate\": 1.5e+03, \"per\": \"1d\"}]\n}\n"
	)
	other := strings.NewReplacer("free", "paid")
	for want, forms := range map[string][]string{
		usual: {
			"name: plan/free\nlimits: [{rate: 1.5k, per: Day, burst: '1_500', algorithm: Token-Bucket}]\nmode: STRICT",
			php, "\ufeff" + php, strings.ReplaceAll(php, "\n", "\r\n"), "%YAML 1.1\n# x\n---\n" + usual + "...\n",
			inUTF16("\ufeff"+php, binary.LittleEndian), inUTF16("\ufeff"+php, binary.BigEndian),
		},
		usual + "---\n" + other.Replace(usual): {php + other.Replace(php), php + "---\n" + other.Replace(php)},
		"name: a\nlimits: [{algorithm: fixed_window, rate: 1000000, per: month}]\ntime_zone: America/New_York": {
			"name: a\nlimits: [{algorithm: fixedWindow, rate: 1,000,000, per: 1 month, keep: 0.0}]\n" +
				"time_zone: america/new_york",
		},
		usual + "mode: auto\nhot_keys: ['😀', 'a\\/b', '“x”']": {
			`{"name":"plan/free","limits":[{"rate":1500,"per":"24h"}],"mode":"auto",` +
				`"hot_keys":["\ud83d\ude00","a\\\/b","“x”"]}`,
		},
		usual + "block_for: 1m\non_unavailable: open": {usual + "block_for: minute\non_unavailable: Open"},
	} {
		for _, form := range forms {
			testutil.Equal(t, fmt.Sprintf("%q", form), mustFormat(t, form), mustFormat(t, want))
		}
	}
}

func TestAdviceForUnclearValuesWorks(t *testing.T) {
	const window = "algorithm: fixed_window, rate: 1, per: %s"
	for _, tt := range []struct{ fields, value, want string }{
		{"per: 1s, rate: %s", "1M", "1000000"},
		{"per: 1s, rate: %s", "1.000", "1000 or 1"},
		{"rate: %s, per: 1s", "1,000", "1000 or 1"},
		{"per: 1s, rate: %s", "010", "10"},
		{"rate: 1, per: %s", "60", "60s or 60ms"},
		{"rate: 1, per: %s", "86400000", "86400000ms"},
		{"rate: 1, per: %s", "1M", "1m or month"},
		{"rate: 1, per: %s", "1,5h", "1.5h"},
		{"rate: 1, per: %s", "year", "365d"},
		{window, "1M", "1m or month"},
		{window, "604800", "604800s"},
	} {
		file := func(value string) string { return "name: a\nlimits:\n- {" + fmt.Sprintf(tt.fields, value) + "}\n" }
		_, errs := ParseAll([]byte(file(tt.value)))
		if len(errs) != 1 || errs[0].Line != 3 || !strings.HasSuffix(errs[0].Message, "; write "+tt.want) {
			t.Errorf("%s: want the advice %s on line 3, got\n%s", tt.value, tt.want, formatErrors(errs))
		}
		for option := range strings.SplitSeq(tt.want, " or ") {
			mustFormat(t, file(option))
		}
	}
}

func TestARejectionSaysWhatToUseInstead(t *testing.T) {
	const fixed, firstUse = "limits: [{algorithm: fixed_window, rate: 1, ", "limits: [{algorithm: first_use_window, rate: 1, "
	for doc, want := range map[string]string{
		fixed + "per: 5h}]":                                  "algorithm: first_use_window",
		fixed + "per: year}]":                                "credits that expire",
		fixed + "per: quarter}]":                             "credits that expire",
		fixed + "per: 3 months}]":                            "credits that expire",
		fixed + "per: 365d}]":                                "credits that expire",
		firstUse + "per: month}]":                            "algorithm: fixed_window",
		firstUse + "per: 5h, keep: 1}]":                      "algorithm: fixed_window",
		firstUse + "per: 5h, credits: true}]":                "algorithm: fixed_window",
		firstUse + "per: 5h, overage: true}]":                "algorithm: fixed_window",
		firstUse + "per: 5h, starts_on: 2}]":                 "algorithm: fixed_window",
		firstUse + "per: 5h}]\nheaders: [none, x-ratelimit]": "must stand alone",
	} {
		_, errs := ParseAll([]byte("name: a\n" + doc))
		testutil.Contains(t, doc, formatErrors(errs), want)
	}
}

var characterAdvice = regexp.MustCompile(`^column (\d+) has .*; (?:remove it|replace it with (a space|.))$`)

// follow does what an error says to one line.
func follow(line, message string) string {
	m := characterAdvice.FindStringSubmatch(message)
	switch {
	case strings.HasSuffix(message, "indent with spaces, not tabs"):
		return strings.ReplaceAll(line, "\t", "  ")
	case strings.HasSuffix(message, "save the file as UTF-8"):
		return strings.ToValidUTF8(line, "ü")
	case strings.HasSuffix(message, "remove the line"):
		return ""
	case m == nil:
		return line
	}
	var column int
	_, _ = fmt.Sscan(m[1], &column)
	runes := []rune(line)
	return string(runes[:column-1]) + strings.Replace(m[2], "a space", " ", 1) + string(runes[column:])
}

func TestInvisibleCausesAreNamedAndTheirAdviceWorks(t *testing.T) {
	// The comment and the hot key have harmless characters of the same kinds.
	const good = "name: first\nlimits: [{rate: 1, per: 1s}]\n---\n# “a” –\u00a0b\nname: a/b\nmode: auto\n" +
		"hot_keys: ['it’s\u00a0ok']\nlimits:\n  - rate: 100\n    per: 1s\n"
	for _, tt := range []struct {
		old, new string
		line     int
		cause    string
	}{
		{"rate: 100", "rate:\u00a0100", 9, "no-break space"},
		{"    per", "\u00a0\u00a0\u00a0\u00a0per", 10, "no-break space"},
		{"  - rate", "\u00a0 - rate", 9, "no-break space"},
		{"auto", "auto\u00a0", 6, "no-break space"},
		{"100", "10\u200b0", 9, "zero-width"},
		{"name: a", "na\u2060me: a", 5, "zero-width"},
		{"    per", "\t\tper", 10, "not tabs"},
		{"  - rate", "\t- rate", 9, "not tabs"},
		{"a/b", "“a/b”", 5, "smart quote"},
		{"a/b", `"a\/b"`, 5, "backslash"},
		{"- rate", "– rate", 9, "en dash"},
		{"mode: ", "mode： ", 6, "full-width"},
		{"name: a", "name: \ufeffa", 5, "byte order mark"},
		{"auto", "auto\x1a", 6, "control character"},
		{"name: first", "```yaml\nname: first", 1, "Markdown"},
		{"mode", "// why\nmode", 6, "// comments"},
		{"# ", "# \xfc", 4, "not valid UTF-8"},
	} {
		file := strings.Replace(good, tt.old, tt.new, 1)
		_, errs := ParseAll([]byte(file))
		if len(errs) != 1 || errs[0].Line != tt.line || !strings.Contains(errs[0].Message, tt.cause) {
			t.Errorf("%q: want only %s on line %d, got\n%s", tt.new, tt.cause, tt.line, formatErrors(errs))
			continue
		}
		for round := 0; len(errs) > 0 && round < 5; round++ {
			lines := strings.Split(file, "\n")
			lines[errs[0].Line-1] = follow(lines[errs[0].Line-1], errs[0].Message)
			file = strings.Join(lines, "\n")
			_, errs = ParseAll([]byte(file))
		}
		testutil.Equal(t, fmt.Sprintf("%q after the advice", tt.new), mustFormat(t, file), mustFormat(t, good))
	}
	_, errs := ParseAll([]byte(strings.Replace(good, "100", "0", 1)))
	testutil.Equal(t, "another error", formatErrors(errs), "9 limits[0].rate: must be at least 1, not 0\n")
}

func TestOnlyEachDocumentOfAFileMustBeSmall(t *testing.T) {
	var file strings.Builder
	count := 0
	for ; file.Len() <= yamltext.MaxDocumentBytes; count++ {
		fmt.Fprintf(&file, "---\nkey: %0200dk\nlimits: [{rate: 1, per: 1s}]\n", count)
	}
	list, errs := parseOverrides([]byte(file.String()))
	testutil.Equal(t, "errors", formatErrors(errs), "")
	testutil.Equal(t, "overrides", len(list), count)

	// If the parser saw this document, it would report a syntax error.
	_, errs = parseOverrides([]byte("# first\n---\n" + strings.Repeat("]", yamltext.MaxDocumentBytes)))
	if got := formatErrors(errs); !strings.HasPrefix(got, "2 : the document is 1048580 bytes; the maximum is 1048576") {
		t.Errorf("got %s", got)
	}
	_, errs = parseOverrides([]byte(strings.Repeat("---\na\n", 100_000)))
	testutil.Equal(t, "the last of many errors", errs[len(errs)-1].Message, "and at least 900 more errors")
}

func TestAFileOfOverridesMayBeAList(t *testing.T) {
	const long = 6000 // items of 200 bytes
	for _, count := range []int{2, long} {
		var documents, list, json []string
		for i := range count {
			key := fmt.Sprintf("k%0199d", i)
			documents = append(documents, "key: "+key+"\naction: deny\n")
			list = append(list, "- key: "+key+"\n  action: deny\n")
			json = append(json, `{"key":"`+key+`","action":"deny"}`)
		}
		want, _ := parseOverrides([]byte(strings.Join(documents, "---\n")))
		testutil.Equal(t, "overrides", len(want), count)
		check := func(file, wantErrors string) {
			t.Helper()
			got, errs := parseOverrides([]byte(file))
			if text := formatErrors(errs); !strings.Contains(text, wantErrors) || (wantErrors == "") != (errs == nil) {
				t.Errorf("%d items: got the errors %q, want %q", count, text, wantErrors)
			} else if errs == nil && !reflect.DeepEqual(got, want) {
				t.Errorf("%d items: %.20q… gives other overrides", count, file)
			}
		}
		text := strings.Join(list, "")
		check(text, "")
		check("# comment\n---\n"+text, "")
		check(text+list[0], fmt.Sprint(2*count+1, " key: duplicate key"))
		check(text+"- key: x\n  action: no\n", fmt.Sprint(2*count+2, " action: "))
		check(strings.Join(json, "\n"), "")
		check("["+strings.Join(json, ",")+"]", map[int]string{long: "jq -c '.[]'"}[count])
	}
}

func parseOverrides(file []byte) (list []api.Override, errs []api.FieldError) {
	errs = WriteParser{}.ParseEach(file, func(o api.Override) { list = append(list, o) })
	return list, errs
}
