package config

import (
	"bytes"
	"errors"
	"log/slog"
	"reflect"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

// FuzzConfigFile checks that each error in a configuration file names the file, and that a valid
// file can be printed and read again.
func FuzzConfigFile(f *testing.F) {
	f.Add([]byte("node-id: n1\nshards: 3\njoin: [h1:1, h2:2]\nallow-inline-limits: true\n"))
	f.Add([]byte("join: h1:1,h2:2 # both\nbootstrap-expect: 3\n"))
	f.Add([]byte("http-advertise: https://api.example\nraft-addr: '[::1]:9101'\n"))
	f.Add([]byte("shards: &n 0x10\nbootstrap-expect: *n\n"))
	f.Add([]byte("data_dir: x\nshards: '3'\nshards: 4\n"))
	f.Add([]byte("# nothing\n---\n...\n"))
	logger := slog.New(slog.DiscardHandler)
	read := func(text []byte) (Config, []error) {
		c := defaults()
		c.Logger, c.origins = logger, map[string]origin{}
		errs := c.reader().readYAML("f.yaml", text)
		return c, errs
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		c, errs := read(text)
		for _, err := range errs {
			if !strings.HasPrefix(err.Error(), "f.yaml:") {
				t.Fatalf("the error %q doesn't name the file", err)
			}
		}
		c = c.withDerivedDefaults()
		if err := errors.Join(append(errs, c.Validate())...); err != nil {
			return
		}
		var out bytes.Buffer
		testutil.Must(t, c.WriteYAML(&out))
		again, errs := read(out.Bytes())
		again = again.withDerivedDefaults()
		if err := errors.Join(append(errs, again.Validate())...); err != nil {
			t.Fatalf("%q is valid, but its printed form is not: %v\n%s", text, err, out.String())
		}
		c.origins, again.origins = nil, nil
		if len(c.Join)+len(again.Join) == 0 {
			c.Join, again.Join = nil, nil
		}
		if !reflect.DeepEqual(c, again) {
			t.Fatalf("%q is read as %+v, but its printed form as %+v", text, c, again)
		}
	})
}
