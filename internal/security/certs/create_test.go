package certs

import (
	"os"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestKeysAreSecretAndNeverOverwritten(t *testing.T) {
	dir := newCA(t, "c", "n1")
	for _, key := range []string{"/ca/ca.key", "/n1/tls.key"} {
		info, err := os.Stat(dir + key)
		testutil.Must(t, err)
		if info.Mode().Perm() != 0o600 {
			t.Errorf("%s has mode %v, want 0600", key, info.Mode())
		}
	}
	before := testutil.ReadFile(t, dir+"/n1/tls.key")
	if err := CreateNode(dir, "n1", "c", nil); err == nil || !strings.Contains(err.Error(), "already exists") {
		t.Errorf("a second key for n1: %v", err)
	}
	testutil.Equal(t, "the key is the same", testutil.ReadFile(t, dir+"/n1/tls.key") == before, true)
}

func TestACAWithoutItsKeyIsNotReplaced(t *testing.T) {
	dir := newCA(t, "c")
	testutil.Must(t, os.Remove(dir+"/ca/ca.key")) // as if it was moved to a safe place
	if err := CreateCA(dir); err == nil {
		t.Error("a second CA was created")
	}
	err := CreateNode(dir, "n2", "c", nil)
	if err == nil || !strings.HasPrefix(err.Error(), "cannot use the CA") || !strings.Contains(err.Error(), "ca.key") {
		t.Errorf("without the CA's key: %v", err)
	}
	if _, err := os.Stat(dir + "/ca/ca.key"); err == nil {
		t.Error("the CA got another key")
	}
}
