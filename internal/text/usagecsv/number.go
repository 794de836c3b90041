package usagecsv

import (
	"errors"
	"fmt"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/text/human"
)

// parseUsed reads a number of tokens in a file with this separator.
func parseUsed(cell string, separator rune) (int64, error) {
	used, err := human.Cell(cell, separator == ',')
	switch {
	case cell == "":
		return 0, errors.New("used is empty; write 0 if the key has used nothing")
	case human.IsRounded(strings.ToUpper(cell)):
		return 0, fmt.Errorf("used is %.60q, so a spreadsheet may have dropped digits; "+
			"format the column as a number without decimals, and save the file again", cell)
	case err != nil && err != human.ErrRange:
		return 0, fmt.Errorf("used is %.60q; %s", cell,
			human.Advice(err, "it must be a whole number of tokens, such as 1500"))
	case err != nil || used < 0 || used > api.MaxCost:
		return 0, fmt.Errorf("used is %.60q; it must be from 0 to %d", cell, int64(api.MaxCost))
	}
	return used, nil
}
