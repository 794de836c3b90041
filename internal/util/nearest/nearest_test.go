package nearest

import "testing"

func TestOnlyCloseWordsAreSuggested(t *testing.T) {
	known := []string{"rate", "burst", "limits"}
	for typed, want := range map[string]string{
		"RATE": "rate", "brust": "burst", "limit": "limits", "ratte": "rate", "rtae": "rate",
		"colour": "", "": "",
	} {
		if got := Word(typed, known); got != want {
			t.Errorf("Word(%q) = %q, want %q", typed, got, want)
		}
	}
}
