package usagecsv

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"regexp"
	"strings"
	"testing"
	"time"
	"unicode/utf16"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

var readTime = time.Date(2026, 11, 15, 0, 0, 0, 0, time.UTC)

// summary returns what Read makes of text: the errors if there are any, or else the rows and notes.
func summary(text string) string {
	f, err := Read([]byte(text), readTime)
	if err != nil {
		return err.Error()
	}
	if len(f.Errors) > 0 {
		return fmt.Sprint("errors ", f.Errors)
	}
	var parts []string
	for _, r := range f.Rows {
		parts = append(parts, fmt.Sprintf("%d:%s/%s=%d", r.Line, r.Key, r.LimitName, r.Used))
	}
	for _, n := range f.Notes {
		parts = append(parts, fmt.Sprint("note ", n.Line))
	}
	return strings.Join(parts, " ")
}

func inUTF16(order binary.ByteOrder, text string) string {
	data, _ := binary.Append(nil, order, utf16.Encode([]rune(text)))
	return string(data)
}

func TestReadsWhatSpreadsheetsSave(t *testing.T) {
	for text, want := range map[string]string{
		"key,used\na,1\nb,2":                                     "2:a/=1 3:b/=2",
		"\ufeffKey;USED;Limit Name\r\na,b;1;day\r\n":             "2:a,b/day=1",
		"used\tkey\r1\ta\r\r2\tb\r":                              "2:a/=1 4:b/=2",
		"sep=:\nkey:used\na:1\n":                                 "3:a/=1",
		"Usage, \"May;;\n;;\n;key;used\n;;\n;a;1\n":              "5:a/=1",
		"note,key,used\n\"two\nlines\",a,1\n,b,2,,\n":            "2:a/=1 4:b/=2",
		"used, key\n1, a\n":                                      "2:a/=1",
		"key,used\na ,1\n":                                       "2:a /=1 note 2",
		"key,used\nTotal,1\na,1\n":                               "2:Total/=1 3:a/=1",
		"key,used\n'=1+1,1\n=2,2\n'a,3\n'1E+15,4":                "2:=1+1/=1 3:=2/=2 4:'a/=3 5:1E+15/=4",
		"key,limit_name,used\na,day,1\na,month,2\n":              "2:a/day=1 3:a/month=2",
		"key,used,limit\n(overflow),9,0\n(overflow),1,5\n":       "3:(overflow)/=1 note 2",
		"key,used,window_end\na,1,2026-12-01T00:00:00Z\nb,2,\n":  "2:a/=1 3:b/=2",
		inUTF16(binary.LittleEndian, "\ufeffkey\tused\r\né😀\t1"): "2:é😀/=1",
		inUTF16(binary.BigEndian, "\ufeffkey,used\né,1"):         "2:é/=1",
	} {
		testutil.Equal(t, fmt.Sprintf("%q", text), summary(text), want)
	}
}

func TestErrorsNameTheLineAndTheCause(t *testing.T) {
	for text, want := range map[string]string{
		"":                                      "no header",
		"a,1\n":                                 "no header",
		"PK\x03\x04":                            "workbook",
		"key,used,Used\n":                       "two columns named used",
		"title\n\nkey,used\n\na,1,234\n":        "{5 the row has 3 cells",
		"title\nkey,used\n\"a,1\nb,2\n":         "{3 a quote is missing",
		"key,used\n,1\n":                        "{2 key must not be empty",
		"key,used\na,1\nb,2\nTotal,3\n":         `{4 "Total" looks like a sum`,
		"key,used\na,1\nGrand total ,1\n":       "looks like a sum",
		"key,used\na\n":                         "{2 used is empty",
		"key,used\n1.23457E+15,1\n":             `{2 the key "1.23457E+15" looks like a number`,
		"key,used\n1.23456789012346E+018,1":     "looks like a number",
		"key;used\n1,23457e+18;1":               "looks like a number",
		"key,used\na,1\nb,1\na,1\n":             `{4 the key "a" is also on line 2`,
		"key,used,limit_name\na,1,x\na,1,":      `{3 the key "a" is also on line 2`,
		"key,used,window_start\na,1,2026-10-01": "{2 this row has no window_end",
		"key,used,window_start,window_end\na,1,2027-01-01,2027-02-01": "{2 this row's window starts",
		"key,used,window_end\na,1,1/12/26":                            `{2 window_end is "1/12/26"`,
		"key,used,window_end\na,1,2026-11-15T00:00:00Z":               "{2 this row's window ended",
	} {
		if got := summary(text); !strings.Contains(got, want) {
			t.Errorf("%q: got %s, want %s", text, got, want)
		}
	}
}

func TestNumbersAreNeverGuessed(t *testing.T) {
	for cell, want := range map[string]int64{
		"0": 0, "007": 7, "12.0": 12, "12,00": 12, "1234.000": 1234, "1 234": 1234, "1\u202f234,00": 1234,
		"1'234": 1234, "1,234.00": 1234, "1.234,00": 1234, "1,234,567": 1234567, "1.000.000": 1000000,
		"1e3": 1000, "10k": 10000, "9007199254740991": api.MaxCost,
	} {
		if got, err := parseUsed(cell, ';'); got != want || err != nil {
			t.Errorf("%q: got %d, %v; want %d", cell, got, err, want)
		}
	}
	for _, cell := range []string{
		"1.234", "1,234", "1.000", "1,000", "1.5", "0,500", "12,34", "1,234.567", "1 23", "-1", "1.2E+15", "$5",
		"80%", "####", "9007199254740992", "99999999999999999999", "99,999,999,999,999,999,999",
	} {
		if got, err := parseUsed(cell, ';'); err == nil {
			t.Errorf("%q: got %d, want an error", cell, got)
		}
	}
	testutil.Equal(t, "among commas", summary("key,used\na,\"1,000\"\nb,\"1,234\""), "2:a/=1000 3:b/=1234")
}

func TestImportingAnExportGivesTheSameKeys(t *testing.T) {
	random := rand.New(rand.NewPCG(testutil.Seed(t), 0))
	pieces := []string{
		"'", "=", "+", "-", "@", " ", "\u00a0", "\ufeff", "\ufffd", "\u2028", `"`, ",", ";", `\.`, "é", "1",
		"key", "1.2E+15", api.OverflowKey,
	}
	var file bytes.Buffer
	w := NewWriter(&file, true)
	var keys []string
	for seen := map[string]bool{"": true}; len(keys) < 5000; {
		var key string
		for range random.IntN(6) {
			key += pieces[random.IntN(len(pieces))]
		}
		if !seen[key] {
			seen[key], keys = true, append(keys, key)
			testutil.Must(t, w.Write(&api.Usage{Key: key, LimitName: "month", Used: 1, Limit: 10}))
		}
	}
	testutil.Must(t, w.Flush())
	if formula := regexp.MustCompile(`(?m)(^|[,;\t])[" ]*[-=+@].*`).Find(file.Bytes()); formula != nil {
		t.Errorf("a spreadsheet could run %s", formula)
	}
	f, err := Read(file.Bytes(), readTime)
	testutil.Must(t, err)
	if len(f.Rows) != len(keys) {
		t.Fatalf("got %d rows, want %d; errors: %v", len(f.Rows), len(keys), f.Errors)
	}
	for i, row := range f.Rows {
		testutil.Equal(t, "key", row.Key, keys[i])
	}
}

func TestInvalidTextBillsNoKey(t *testing.T) {
	start := testutil.UTF16("key,used\na")
	for name, c := range map[string]struct{ file, line string }{
		"an unpaired surrogate": {start + "\x00\xd8,\x001\x00", "line 2"},
		"half a character":      {start + ",\x001", "line 2"},
		"UTF-16 without a mark": {start[2:] + ",\x001\x00", "line 1"},
		"Latin-1":               {"key,used\ncaf\xe9,1\n", "line 2"},
	} {
		testutil.Contains(t, name, summary(c.file), c.line, "save the file as UTF-8")
	}
}
