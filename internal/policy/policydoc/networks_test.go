package policydoc

import (
	"encoding/binary"
	"fmt"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestABlockListMayBeSavedLikeAPolicyFile(t *testing.T) {
	for _, lineEnd := range []string{"\n", "\r\n", "\r"} {
		text := "\ufeff" + strings.Join([]string{"; Zoë's list", "192.0.2.0/24 ; one", "", "198.51.100.7"}, lineEnd)
		little, _ := binary.Append(nil, binary.LittleEndian, utf16.Encode([]rune(text)))
		big, _ := binary.Append(nil, binary.BigEndian, utf16.Encode([]rune(text)))
		for _, file := range [][]byte{[]byte(text), []byte(text + lineEnd + text), little, big} {
			networks, _, errs := ParseNetworks(file)
			testutil.Equal(t, fmt.Sprintf("%q", file), fmt.Sprint(networks, errs), "[192.0.2.0/24 198.51.100.7/32] []")
		}
	}
}

func TestBlockListsAreReadAsTheyArePublished(t *testing.T) {
	for _, file := range []string{
		`{"cidr":"192.0.2.0/24","sblid":"SBL1"}` + "\n" + `{"cidr":"198.51.100.7/32"}` + "\n" + `{"type":"metadata","records":2}`,
		"# IP\tnumber of lists\n192.0.2.0/24\t9\n198.51.100.7\t3",
		"# Excluded IPs\n192.0.2.0/24\n198.51.100.7",
		"# Exceptions, one IP per line\n192.0.2.0/24\n198.51.100.7",
		"# IP or IP/mask, one address per line\n192.0.2.0/24\n198.51.100.7",
		"     12 192.0.2.0/24\n198.51.100.7 3",
		`"seen","dst_ip","note"` + "\n" + `"2026-01-01 10:00:00","192.0.2.0/24","a, #1; ""b"""` + "\n,,\n" + `"", "198.51.100.7", ""`,
		"seen;address\n01.02.2026;192.0.2.0/24\n02.02.2026;198.51.100.7",
		"\"IP address\"\n\"192.0.2.0/24\"\n\"198.51.100.7\"",
		`[{"ip":"192.0.2.0","subnet":24,"negated":"0"},{"ip":"198.51.100.7","subnet":null,"negated":false}]`,
		"ip,note,subnet,negated\n192.0.2.0,,24.0,0\n198.51.100.7,x,,0 ; scans",
		`[{"cidr":"192.0.2.0/24","last":"192.0.2.255"},{"ip":"198.51.100.7","prefix":"198.51.100.0/24","length":20}]`,
		`{"created":"today","prefixes":[{"ipv4Prefix":"192.0.2.0/24"},{"ipv6Prefix":"198.51.100.7"}]}`,
		`{"prefixes":[{"ip_prefix":"198.51.100.7/32"}],"ipv6_prefixes":[{"ipv6_prefix":"192.0.2.0/24"}]}`,
		`{"addresses":["192.0.2.0/24"],"ipv6_addresses":["198.51.100.7"],"tags":["cdn"]}`,
		`{"result":{"ipv4_cidrs":["192.0.2.0/24"],"ipv6_cidrs":["198.51.100.7"]},"errors":[]}`,
	} {
		networks, _, errs := ParseNetworks([]byte(file))
		testutil.Equal(t, file, fmt.Sprint(networks, errs), "[192.0.2.0/24 198.51.100.7/32] []")
	}
}

func TestAnUnclearLineOfABlockListIsAnError(t *testing.T) {
	for line, want := range map[string]string{
		"192.0.2.0\t192.0.2.255\t24":                "several addresses",
		"192.0.2.0 - 192.0.2.255":                   "invalid network",
		"192.0.2.300,5":                             `invalid network "192.0.2.300"`,
		"0.0.0.0 bad.example":                       "invalid network",
		"bad.example":                               "invalid network",
		"network,prefix_length":                     "masks",
		`{"network":"10.0.0.0/8","action":"allow"}`: "cidr or ip",
	} {
		_, _, errs := ParseNetworks([]byte(line + "\n198.51.100.7"))
		testutil.Contains(t, line, fmt.Sprint(errs), want)
	}
}

func TestNoFormOfAListIgnoresAMaskARangeOrANegation(t *testing.T) {
	for _, form := range []string{
		`{"ip":"192.0.2.128","%s":"%s"}` + "\n" + `{"ip":"192.0.2.1"}`, `[{"ip":"192.0.2.128","%s":"%s"}]`,
		`{"entries":[{"ip":"192.0.2.128","%s":"%s"}]}`, "ip,note,%s\n192.0.2.128,,%s", "# ip\t%s\n192.0.2.128\t%s",
		"note\tip\t%s\n\t192.0.2.128\t%s", "ip\t\t%s\n192.0.2.128\t%s", "; ip,%s\n; updated daily, by hand\n192.0.2.128,%s",
	} {
		for name, value := range map[string]string{
			"negated": "1", "exclude": "true", "netmask": "255.255.255.128", "prefixLength": "25", "bits": "25",
			"end": "192.0.2.200", "last_ip": "192.0.2.200",
		} {
			file := fmt.Sprintf(form, name, value)
			networks, _, errs := ParseNetworks([]byte(file))
			testutil.Equal(t, file, len(networks), 0)
			if strings.Contains(form, "{") {
				testutil.Contains(t, file, fmt.Sprint(errs), strings.ToLower(name))
			}
		}
	}
	_, _, errs := ParseNetworks([]byte("network,exclude\n192.0.2.0/24,\n,192.0.2.7"))
	testutil.Contains(t, "an address in a column of exceptions", fmt.Sprint(errs), "can't have exceptions")
}

func TestAnUnclearObjectAroundListsGetsOneError(t *testing.T) {
	for file, want := range map[string]string{
		`{"hooks":["192.0.2.0/24"],"web":["198.51.100.7"]}`:                `"hooks" and "web"`,
		`{"allow":["192.0.2.0/24"],"deny":[]}`:                             `"allow" and "deny"`,
		`{"allow":["192.0.2.0/24"],"deny":null}`:                           `"allow" and "deny"`,
		`{"cidrs":[],"except":["192.0.2.9"]}`:                              `"except"`,
		`[{"ip":"192.0.2.77","subnet":24}]`:                                `"subnet": 192.0.2.77/24 is not the start`,
		`[{"ip":"192.0.2.0","subnet":33}]`:                                 `"subnet"`,
		`{"subnet":24,"ips":["192.0.2.0"]}`:                                `"subnet"`,
		`{"regions":[{"cidrs":["192.0.2.0/24"]},{"cidrs":["192.0.2.1"]}]}`: `"regions"`,
		"{\n\"prefixes\": [\n\"192.0.2.0/24\",\n":                          "complete",
	} {
		_, _, errs := ParseNetworks([]byte(file))
		testutil.Equal(t, file, len(errs), 1)
		testutil.Contains(t, file, fmt.Sprint(errs), want)
	}
}

func TestPrefixLengthsInAColumnOfTheirOwnAreRefused(t *testing.T) {
	for file, isRefused := range map[string]bool{
		"network,prefix\n192.0.2.128,25":      true,
		"ip,note,bits\n192.0.2.128,scans,25":  true,
		"prefix,length\n192.0.2.128,25":       true,
		"192.0.2.0\t24\n198.51.100.7\t32":     true,
		"192.0.2.0,24,0\n198.51.100.7,,0":     true,
		"2001:db8:: 48":                       true,
		"prefix,description\n192.0.2.7,scans": false,
		"prefix,bits\n192.0.2.0/24,24":        false,
		"192.0.2.0\t24\n198.51.100.7\t3":      false,
	} {
		_, _, errs := ParseNetworks([]byte(file))
		testutil.Equal(t, file, strings.Contains(fmt.Sprint(errs), "masks"), isRefused)
	}
}

func TestABlockListSkipsNoRowWithoutAWarning(t *testing.T) {
	for file, wantLines := range map[string][]int{
		"note;ip\nx;$1\n;$2\n;":                                     nil,
		"description;ip\n;$1\n#4711;$3\n# end\n;$2":                 {3},
		"note;ip\n;$1\n; $3 was removed\n;$2":                       {3},
		"note;ip\n;$1\n;old;$3\n;$2":                                {3},
		"ip;note\n$1;x\n;$3;old\n$2;y":                              {3},
		"; Spamhaus\n;$3\n#$3\n$1 ; \"a\n$2 ; b\"":                  nil,
		"a,ticket #,ip\nx,see #1,$1\n,#2,$2":                        nil,
		"note,ip\nx,bad.example\nx,$1\ny,$2":                        {2},
		"Masked IPs, May\nAs of: 2026\n\nnote;ip\n;$1\n;$2":         {1, 2},
		"note,ip\r\n\"a\r\n\r\n# \"\"b\"\"\",$1\r\n#1,$3\r\n,$2":    {5},
		"ip;note\n$1;\"attacked\n$3\"\n$2;x":                        {2},
		"ip,note\n\"$1\n$2\",both":                                  nil,
		"$1,\"open\n$2,\"closed\"":                                  nil,
		`["$1", "$2"]`:                                              nil,
		"[\n {\n \"ip\": \"$1\"\n },\n {\"ip_address\": \"$2\"}\n]": nil,
	} {
		file = strings.NewReplacer("$1", "192.0.2.1", "$2", "192.0.2.2", "$3", "192.0.2.3").Replace(file)
		networks, warnings, errs := ParseNetworks([]byte(file))
		testutil.Equal(t, file, fmt.Sprint(networks, errs), "[192.0.2.1/32 192.0.2.2/32] []")
		testutil.Equal(t, file, fmt.Sprint(linesOfErrors(warnings)), fmt.Sprint(wantLines))
	}
}

func TestErrorsInABlockListNameTheirLines(t *testing.T) {
	for file, want := range map[string]string{
		"[\n\"192.0.2.1\",\n{\n},\n\"bad\",\nnull\n]": "[3 5 6]",
		"[\n\"192.0.2.1\",\n\"192.0.2.2":              "[1]",
		"note;ip\n\"a\nb\";192.0.2.1\n;192.0.2.300":   "[4]",
	} {
		_, _, errs := ParseNetworks([]byte(file))
		testutil.Equal(t, file, fmt.Sprint(linesOfErrors(errs)), want)
	}
}

func linesOfErrors(errs []api.FieldError) (lines []int) {
	for _, e := range errs {
		lines = append(lines, e.Line)
	}
	return lines
}
