package policydoc

import (
	"encoding/binary"
	"fmt"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestABlockListMayBeSavedLikeAPolicyFile(t *testing.T) {
	for _, lineEnd := range []string{"\n", "\r\n", "\r"} {
		text := "\ufeff" + strings.Join([]string{"; Zoë's list", "192.0.2.0/24 ; one", "", "198.51.100.7"}, lineEnd)
		little, _ := binary.Append(nil, binary.LittleEndian, utf16.Encode([]rune(text)))
		big, _ := binary.Append(nil, binary.BigEndian, utf16.Encode([]rune(text)))
		for _, file := range [][]byte{[]byte(text), []byte(text + lineEnd + text), little, little[2:], big} {
			networks, errs := ParseNetworks(file)
			testutil.Equal(t, fmt.Sprintf("%q", file), fmt.Sprint(networks, errs), "[192.0.2.0/24 198.51.100.7/32] []")
		}
	}
}
