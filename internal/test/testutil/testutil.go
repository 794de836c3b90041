// Package testutil has helpers that the tests of many packages share.
package testutil

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"
	"unicode/utf16"
)

// Seed returns the seed for a test's random choices, and logs it. It is 1 unless TEST_SEED is set, so that no test fails
// by chance. make soak tries other seeds.
func Seed(t testing.TB) uint64 {
	t.Helper()
	seed := uint64(1)
	if text := os.Getenv("TEST_SEED"); text != "" {
		var err error
		if seed, err = strconv.ParseUint(text, 10, 64); err != nil {
			t.Fatalf("TEST_SEED: %v", err)
		}
	}
	if Soaking() {
		t.Logf("to repeat this test, set TEST_SOAK=1 TEST_SEED=%d", seed)
	} else {
		t.Logf("to repeat this test, set TEST_SEED=%d", seed)
	}
	return seed
}

// Soaking reports whether TEST_SOAK is set. make soak sets it, and tests each package that calls Soaking, SoakOnly or
// SoakRounds.
func Soaking() bool { return os.Getenv("TEST_SOAK") != "" }

// SoakOnly leaves a test to make soak. Use it for tests of a checker, and for more cases of a promise that make test covers.
func SoakOnly(t testing.TB) {
	t.Helper()
	if !Soaking() {
		t.Skip("make soak runs this test; to run it now, set TEST_SOAK=1")
	}
}

// SoakRounds returns the length of a random search: short in make test, and long in make soak.
func SoakRounds(short, long uint64) uint64 {
	if Soaking() {
		return long
	}
	return short
}

// Eventually polls until done returns true.
func Eventually(t testing.TB, what string, done func() bool) {
	t.Helper()
	EventuallyOK(t, what, func() error {
		if !done() {
			return errNotYet
		}
		return nil
	})
}

var errNotYet = errors.New("not yet")

// EventuallyOK polls until check returns nil. It waits for two minutes, so that slow machines pass, too. Then
// it ends the test with the last error.
func EventuallyOK(t testing.TB, what string, check func() error) {
	t.Helper()
	start := time.Now()
	for err := check(); err != nil; err = check() {
		if time.Since(start) > 2*time.Minute {
			t.Fatalf("timed out waiting for this: %s: %v", what, err)
		}
		// Slow down during a long wait, because check may send requests.
		time.Sleep(min(max(time.Millisecond, time.Since(start)/50), 20*time.Millisecond))
	}
}

// NeedProgram skips the test if a program is not installed. If TEST_NEED_PROGRAMS is set, the test fails instead.
func NeedProgram(t testing.TB, name string) {
	t.Helper()
	if _, err := exec.LookPath(name); err != nil {
		SkipOrFail(t, "this needs %s; .ci/run installs it: %v", name, err)
	}
}

// SkipOrFail skips a test that lacks something. If TEST_NEED_PROGRAMS is set, the test fails instead. The summary of
// make check groups the tests by what follows "this needs" in the message.
func SkipOrFail(t testing.TB, format string, args ...any) {
	t.Helper()
	if os.Getenv("TEST_NEED_PROGRAMS") != "" {
		t.Fatalf(format, args...)
	}
	t.Skipf(format, args...)
}

// Must ends the test if err is not nil.
func Must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// ReadFile returns the text of a file, or ends the test.
func ReadFile(t testing.TB, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	Must(t, err)
	return string(text)
}

// Equal fails the test if got differs from want, and lets it continue.
func Equal[T comparable](t testing.TB, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("%s: got %+v, want %+v", what, got, want)
	}
}

// Between fails the test unless least <= got <= most. The test keeps running.
func Between[T cmp.Ordered](t testing.TB, what string, got, least, most T) {
	t.Helper()
	if got < least || got > most {
		t.Errorf("%s: got %v, want %v to %v", what, got, least, most)
	}
}

// Contains fails the test unless text contains all of parts. The test keeps running.
func Contains(t testing.TB, what, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("%s: %q is missing from %q", what, part, text)
		}
	}
}

// ErrorIs fails the test unless err is or wraps want. The test keeps running.
func ErrorIs(t testing.TB, what string, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Errorf("%s: got the error %v, want %v", what, err, want)
	}
}

// OwnLoopback returns the nth of 254 loopback addresses that other programs don't use, unlike 127.0.0.2. A port that this
// process holds on 127.0.0.1 is therefore free there. Only Linux has these addresses by default.
func OwnLoopback(n int) string {
	pid := os.Getpid()
	return fmt.Sprintf("127.%d.%d.%d", 1+(pid/256)%250, pid%256, n)
}

// UTF16 returns text as Windows PowerShell saves it: in little-endian UTF-16, with a byte order mark.
func UTF16(text string) string {
	file, _ := binary.Append(nil, binary.LittleEndian, utf16.Encode([]rune("\ufeff"+text)))
	return string(file)
}
