package accesslog

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ulikunitz/xz"

	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/util/keyhash"
)

var noon = time.Date(2026, 1, 31, 12, 0, 0, 0, time.UTC) // 1769860800

func combined(address, user, clock, target string) string {
	return fmt.Sprintf(`%s - %s [31/Jan/2026:%s] "GET %s HTTP/1.1" 200 1 "-" "curl"`+"\n", address, user, clock, target)
}

func gzipped(text string) string {
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	w.Write([]byte(text))
	w.Close()
	return b.String()
}

func packedWithXZ(text string) string {
	var b bytes.Buffer
	w, _ := xz.NewWriter(&b)
	w.Write([]byte(text))
	w.Close()
	return b.String()
}

func mustRead(t *testing.T, fields Fields, files ...string) *Log {
	l := &Log{Fields: fields}
	t.Cleanup(l.Close)
	for i, text := range files {
		testutil.Must(t, l.Read(fmt.Sprint("f", i), strings.NewReader(text)))
	}
	testutil.Must(t, l.Flush())
	return l
}

func TestLogsAreReadAsTheyAreWritten(t *testing.T) {
	line := combined("192.0.2.7", "-", "13:00:01 +0100", "/a?b=c")
	const object = `{"ts":1769860800,"key":"a"}` + "\n"
	for name, c := range map[string]struct {
		fields  Fields
		text    string
		want    string // the time since noon, the key and the cost of each request
		skipped string // the count and the first line of each reason
	}{
		"combined":         {text: line, want: "1s 192.0.2.7 1"},
		"gzip":             {text: gzipped(line) + gzipped(line), want: "1s 192.0.2.7 1|1s 192.0.2.7 1"},
		"xz":               {text: packedWithXZ(line), want: "1s 192.0.2.7 1"},
		"bzip2":            {text: "\x42\x5a\x68\x39\x31\x41\x59\x26\x53\x59\xb7\x8c\xbe\x59\x00\x00\x09\x59\x80\x00\x10\x00\x04\x61\xe0\x22\x08\x0c\x20\x20\x00\x31\x00\x00\x0a\x69\xa3\x27\xea\x4d\xa8\x8d\xdb\x1d\x8d\x07\x2a\x2a\xd9\x0b\xe2\xee\x48\xa7\x0a\x12\x16\xf1\x97\xcb\x20", want: "0s a 1"},
		"cut xz":           {text: packedWithXZ(line)[:30], skipped: "1@1"},
		"virtual host":     {text: "example.com:443 " + line, want: "1s 192.0.2.7 1"},
		"path":             {fields: Fields{Key: []string{"path"}}, text: line, want: "1s /a 1"},
		"IPv6":             {text: combined("2001:db8::1", "-", "12:00:00 +0000", "/"), want: "0s 2001:db8::/64 1"},
		"address and port": {text: "ts,ip\n1769860800,[::ffff:10.0.0.1]:80", want: "0s 10.0.0.1 1"},
		"first key that is there": {
			fields: Fields{Key: []string{"user", "address"}},
			text:   line + combined("::1", "ann b", "12:00:00 +0000", `/\"`), want: "0s ann b 1|1s 192.0.2.7 1",
		},
		"prefixes": {
			text: "2026-01-01T10:00:00.001Z stdout F " + line + "Jan  1 10:00:00 10.0.0.5 nginx[7]: " + line +
				"web-1  | " + line + "access.log:" + line + "access.log:12:" + line + "[pod/web/nginx] " + line +
				"<190>1 2026-01-01T10:00:00Z web1 nginx - - - " + line,
			want: strings.Repeat("1s 192.0.2.7 1|", 6) + "1s 192.0.2.7 1",
		},
		"a prefix before other callers": {
			fields: Fields{Key: []string{"user", "address"}},
			text: combined("a.log:2001:db8::1", "-", "12:00:00 +0000", "/") +
				combined("web-1 | pc.example.com", "-", "12:00:01 +0000", "/") +
				combined("web-1 | ::1", "ann b", "12:00:02 +0000", "/") +
				combined("web-1 | -", "-", "12:00:03 +0000", "/"),
			want: "0s 2001:db8::/64 1|1s pc.example.com 1|2s ann b 1", skipped: "1@4",
		},
		"joined lines": {
			text: strings.TrimSpace(line) + line + line[:28] + line, want: "1s 192.0.2.7 1", skipped: "1@1 1@2",
		},
		"the default key doesn't depend on the first line": {
			text: `{"ts":1769860800,"ip":"::1"}` + "\n" + `{"ts":1769860801,"ip":"::1","key":"k"}`,
			want: "0s ::/64 1|1s k 1",
		},
		"two stray quotes": {
			text: "ts\tkey\tagent\n1769860800\ta\t\"\n1769860801\tb\tcurl\n1769860802\tc\t\"\n1769860803\td\t\"\n",
			want: "1s b 1", skipped: "3@2",
		},
		"a line break in the first cell": {text: "note,key,ts\n\"two\nlines\",a,1769860800\n", want: "0s a 1"},
		"broken lines": {
			text: line[30:] + line + "\n" + line[:50] + "\n" + strings.Repeat("x", 3*maxLine) + "\n\x00\x00" + line +
				strings.Replace(line, "2026", "9999", 1) + "junk",
			want: "1s 192.0.2.7 1|1s 192.0.2.7 1", skipped: "1@1 2@4 1@5 1@7",
		},
		"units of time": {
			text: `{"ts":1769860800.1,"key":"a"}` + "\n" + `{"ts":1769860800200,"key":"a"}` + "\n" +
				`{"ts":"1769860800300000","key":"a"}` + "\n" + `{"ts":1769860800400000001,"key":"a"}` + "\n" +
				`{"ts":1.7698608005e9,"key":"a"}` + "\n" + `{"ts":20260131,"key":"a"}`,
			want: "100ms a 1|200ms a 1|300ms a 1|400.000001ms a 1|500ms a 1", skipped: "1@6",
		},
		"nested JSON": {
			fields: Fields{Key: []string{"r.h.X-Key"}, Cost: "r.n"},
			text: `{"msg":"starting"}` + "\n" +
				`{"r":{"h":{"X-Key":["a\/b","c"]},"n":3},"time":"2026-01-31T12:00:00Z"}` + "\n" +
				`{"r.h.x-key":7,"r.n":"2","time":"2026-01-31 07:00:01-05"}` + "\n" + `{"r":{`,
			want: "0s a/b 3|1s 7 2", skipped: "1@1 1@4",
		},
		"a message with an address": {
			text: `db-1 | {"ts":1769860800,"msg":"listening","ip":"0.0.0.0"}` + "\nweb-1 | " + line,
			want: "1s 192.0.2.7 1", skipped: "1@1",
		},
		"only some requests have a status": {
			text: `{"ts":1769860800,"msg":"hit","key":"a"}` + "\n" + `{"ts":1769860801,"msg":"hit","key":"b","status":500}` +
				"\n" + `{"ts":1769860802,"msg":"hit","key":"c"}` + "\n" + `{"ts":1769860803,"msg":"evicted","key":"d"}`,
			want: "0s a 1|1s b 1|2s c 1", skipped: "1@4",
		},
		"no request has a status": {text: `{"ts":1769860800,"msg":"hit","key":"a"}`, want: "0s a 1"},
		"the header as the key": {
			fields: Fields{Key: []string{"xff"}, Proxies: 2},
			text: `{"ts":1769860800,"xff":"6.6.6.6, 192.0.2.7"}` + "\n" + `{"ts":1769860801,"xff":"192.0.2.8"}` + "\n" +
				`{"ts":1769860802,"xff":"192.0.2.9,10.0.0.1","downstream_remote_address":"10.0.0.1:80"}`,
			want: "0s 192.0.2.7 1|1s 192.0.2.8 1|2s 192.0.2.9 1",
		},
		"a hop that is no address": {
			fields: Fields{Proxies: 3}, text: strings.TrimSpace(line) + ` "203.0.113.5, unknown"`, want: "1s 203.0.113.5 1",
		},
		"CloudFront behind a proxy": {
			fields: Fields{Proxies: 2},
			text:   "#Fields: date time c-ip x-forwarded-for\n2026-01-31\t12:00:01\t10.0.0.1\t6.6.6.6,%20192.0.2.7\n",
			want:   "1s 192.0.2.7 1",
		},
		"containers": {
			text: "\x1b[36mweb-1  | \x1b[0m" + object + "[pod/web-5d/app] 2026-01-01T10:00:00.000000001Z " + object +
				"2026-01-01T10:00:00Z stdout P " + object[:9] + "\n2026-01-01T10:00:00Z stderr F oops\n" +
				"2026-01-01T10:00:00Z stdout F " + object[9:] + "Jan  1 10:00:00 web1 app[7]: " + object +
				fmt.Sprintf(`{"log":%q,"stream":"stdout","time":"2026-01-01T10:00:00Z"}`, object),
			want: strings.Repeat("0s a 1|", 4) + "0s a 1", skipped: "1@4",
		},
		"Envoy": {
			fields: Fields{Proxies: 2},
			text: `[2026-01-31T12:00:00.310Z] "POST /a HTTP/2" 204 - 154 0 226 100 "192.0.2.7,10.0.0.1" "a b" "id" ` +
				`"host" "tcp://10.0.2.1:80"` + "\n" + `[2026-01-31T12:00:01.000Z] "GET / HTTP/1.1" 418 - via_upstream ` +
				`- "-" 0 135 4 4 "-" "curl" "id" "host" "10.44.1.27:80" outbound|8000||a 10.44.1.23:37652 ` +
				`10.0.45.184:8000 192.0.2.8:46520 - default`,
			want: "310ms 192.0.2.7 1|1s 192.0.2.8 1",
		},
		"AWS's load balancers": {
			text: `h2 2026-01-31T12:00:09.000000Z app/lb/50 2001:db8::1:2817 10.0.0.1:80 0.000 -1 -1 502 - 34 366 ` +
				`"GET https://a:443/ HTTP/2.0" "a b" - - arn "Root=1" "-" "-" 0 2026-01-31T12:00:00.000000Z "forward"` +
				"\n" + `2026-01-31T12:00:01.000000Z lb 192.0.2.7:2817 10.0.0.1:80 0.01 0.01 0.01 200 200 0 29 ` +
				`"GET http://a:80/ HTTP/1.1" "curl" - -` + "\n" +
				"tls 2.0 2026-01-31T12:00:02 net/lb/c6 g3 192.0.2.8:51341 10.0.0.1:443 5 2 98 246 - arn - AES tlsv12",
			want: "0s 2001:db8::/64 1|1s 192.0.2.7 1|2s 192.0.2.8 1",
		},
		"CloudFront": {
			text: "#Version: 1.0\n#Fields: date time x-edge-location sc-bytes c-ip x-forwarded-for\n" +
				"2026-01-31\t12:00:01\tLAX1\t392\t192.0.2.7\t-\n",
			want: "1s 192.0.2.7 1",
		},
		"a list for an address": {
			fields: Fields{Proxies: 2}, text: "6.6.6.6, 203.0.113.5, " + line + "2001:db8::1," + line + "x, " + line,
			want: "1s 203.0.113.5 1|1s 2001:db8::/64 1", skipped: "1@3",
		},
		"rounded by a spreadsheet": {
			text: "ts,key\n1769860800,1.23456789012346E+018\n1.76986E+12,a\n1769860800,a", want: "0s a 1",
			skipped: "1@2 1@3",
		},
		"invalid key": {text: `{"ts":1769860800,"key":"\u001b[2J"}`, want: "0s " + keyhash.Of("\x1b[2J") + " 1"},
		"spreadsheet": {
			fields: Fields{Cost: "cost"},
			text: "\ufeffsep=;\r\nTime; Key ;Cost\r\n2026-01-31 12:00:00,5;\"a;b\";2,0\r\n;;\r\n" +
				"1769860801;c;1.000\r\n01/02/2026;c;1\r\n",
			want: "500ms a;b 2", skipped: "1@5 1@6",
		},
		"carriage returns": {fields: Fields{Cost: "n"}, text: "ts,key,n\r1769860800,a,1.5E+03\r", want: "0s a 1500"},
		"gzipped UTF-16":   {text: gzipped(testutil.UTF16(object)), want: "0s a 1"},
		"UTF-16 in xz":     {text: packedWithXZ(testutil.UTF16(object)), want: "0s a 1"},
		"stray bytes after a mark": {
			text: "\ufeffts,key,agent\n1769860800,a,\xff\x00\n",
			want: "0s a 1",
		},
		"UTF-16": {
			text: "\xff\xfe" + strings.Join(strings.Split("ts\tkey\n1769860800\ta\n", ""), "\x00") + "\x00",
			want: "0s a 1",
		},
		"quotes in CSV": {
			text: "ts,key,note\n1769860800,a,\"two\nlines\"\n1769860801,b,\"cut\n1769860802,c,5\" disk\nts,key,note\nx",
			want: "0s a 1|2s c 1", skipped: "2@4",
		},
		"a stray quote in CSV": {
			text: "ts,key\n1769860800,\"a\n1769860801,b\n1769860802,\"c\"\n", want: "1s b 1|2s c 1", skipped: "1@2",
		},
	} {
		t.Run(name, func(t *testing.T) {
			l := mustRead(t, c.fields, c.text)
			var got, skipped []string
			for r, err := range l.All() {
				testutil.Must(t, err)
				got = append(got, fmt.Sprint(time.Unix(0, r.Time).Sub(noon), " ", l.Keys[r.Key].Name, " ", r.Cost))
			}
			for _, s := range l.Skips {
				skipped = append(skipped, fmt.Sprint(s.Lines, "@", s.Line))
			}
			if strings.Join(got, "|") != c.want || strings.Join(skipped, " ") != c.skipped {
				t.Errorf("got %q and skipped %v, want %q and %q", got, l.Skips, c.want, c.skipped)
			}
		})
	}
}

func TestACopyOfAnyAgeAddsNoRequest(t *testing.T) {
	for _, lines := range []int{3, 10_000} {
		var text string
		for i := range lines {
			text += fmt.Sprintf(`{"ts":%d,"key":"a key"}`+"\n", noon.Unix()+int64(i))
		}
		for _, size := range []int{len(text) / 2, len(text) / 3, len(text) - 1, len(text)} {
			for _, files := range [][]string{{text, text[:size]}, {text[:size], gzipped(text)}} {
				testutil.Equal(t, fmt.Sprint("requests with a copy of ", size), mustRead(t, Fields{}, files...).Requests, int64(lines))
			}
		}
		other := text[:len(text)/2] + "\n" + `{"ts":1769860800,"key":"b"}` + "\n"
		testutil.Between(t, "requests with another log", mustRead(t, Fields{}, text, other).Requests, int64(lines)+1, 1e6)
	}
}

func TestTheSameHeaderMakesNoCopy(t *testing.T) {
	const a, b = "ts,key\n1769860800,a", "ts,key\n1769860801,b"
	for _, files := range [][]string{{a, b}, {a + "\n", b}, {a, b + "\n"}, {a, b, a}} {
		testutil.Equal(t, fmt.Sprintf("the requests in %q", files), mustRead(t, Fields{}, files...).Requests, 2)
	}
}

func TestATruncatedGzipIsReadUpToTheDamage(t *testing.T) {
	text := "time,key\n"
	for i := range 1000 {
		text += fmt.Sprintf("%d,key-%04d\n", noon.Unix()+int64(i), i)
	}
	whole := gzipped(text)
	l := mustRead(t, Fields{}, whole[:len(whole)/2])
	want := []Skip{{reasonDamaged, 1, Place{"f0", l.Requests + 2}}}
	if l.Requests < 300 || !slices.Equal(l.Skips, want) || len(l.Keys[len(l.Keys)-1].Name) != len("key-0000") {
		t.Errorf("%d requests, skipped %v, last key %v", l.Requests, l.Skips, l.Keys[len(l.Keys)-1])
	}
}

func TestSortingIsStableAndNeedsBoundedMemory(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	var s sorter
	defer s.close()
	const n = 2*runLength + 5
	for i := range int64(n) {
		testutil.Must(t, s.add(Request{Time: 1 + i*7919%1000, Cost: i, Key: uint32(i)}))
	}
	count, last := 0, Request{}
	for r, err := range s.all() {
		if err != nil || r.Time < last.Time || r.Time == last.Time && r.Cost <= last.Cost ||
			r.Time != 1+r.Cost*7919%1000 || r.Key != uint32(r.Cost) {
			t.Fatalf("%+v follows %+v: %v", r, last, err)
		}
		count, last = count+1, r
	}
	if count != n || cap(s.pending) > 2*runLength {
		t.Errorf("got %d of %d requests, with room for %d in memory", count, n, cap(s.pending))
	}
}

func TestAWrongClockDoesNotStretchThePeriod(t *testing.T) {
	l := mustRead(t, Fields{}, "ts,key\n1769860800,a\n4000000000,a\n1769860809,a\n", "ts,key\n946684800,a\n")
	want := Period{noon.UnixNano(), noon.Add(9 * time.Second).UnixNano(), 2, Place{"f0", 3}}
	if got := l.Period(); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
