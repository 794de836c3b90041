package safetext

import (
	"encoding/json"
	"fmt"
	"testing"
)

func TestCharactersThatReorderBreakOrHideAreEscaped(t *testing.T) {
	const hidden = "\u202a\u202b\u202c\u202d\u202e\u2066\u2067\u2068\u2069\u200e\u200f\u061c" + // direction
		"\n\r\v\f\u0085\u2028\u2029\t\x1b\x7f\u009b\x00" + // lines and terminal commands
		"\u200b\u200c\u200d\u2060\ufeff\u00ad\u034f\u3164\ufe0f" // invisible
	for _, r := range hidden {
		if got, want := Line("a"+string(r)+"b"), fmt.Sprintf(`a\u%04xb`, r); got != want {
			t.Errorf("got %+q, want %s", got, want)
		}
	}
	for in, want := range map[string]string{
		"a\xffb":               `a\xffb`,
		"می\u202eخ":            `می\u202eخ`,
		"می\u200c\u200cخ":      "می\u200c" + `\u200cخ`,
		"👩\u200d":              `👩\u200d`,
		"\U0001f3f4\U000e0041": "\U0001f3f4" + `\udb40\udc41`,
	} {
		if got := Line(in); got != want || Line(got) != got {
			t.Errorf("%+q: got %+q and then %+q, want %+q", in, got, Line(got), want)
		}
	}
}

func TestEmojiAndAllScriptsStayReadable(t *testing.T) {
	for _, s := range []string{
		"", `user:42 \ "x"`, "Zoë 東京 שלום \ufffd", "می\u200cخواهم", "क्\u200dष", "\u0600١",
		"👨\u200d👩\u200d👧", "👩🏽\u200d💻", "🏳\ufe0f\u200d🌈", "❤\ufe0f\u200d🔥", "🏃\u200d♀\ufe0f", "1\ufe0f\u20e3",
		"\U0001f3f4\U000e0067\U000e0062\U000e0073\U000e0063\U000e0074\U000e007f",
	} {
		if got := Line(s); got != s {
			t.Errorf("%+q became %+q", s, got)
		}
	}
}

func TestEscapedJSONKeepsItsLayoutAndMeaning(t *testing.T) {
	const key = "a\u202e\u0085\U000e0041\\\u200b"
	doc, _ := json.MarshalIndent([]string{key}, "", "\t")
	var got []string
	if err := json.Unmarshal([]byte(Lines(string(doc))), &got); err != nil || got[0] != key {
		t.Errorf("got %+q, %v", got, err)
	}
}
