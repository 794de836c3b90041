package main

import (
	"fmt"
	"strconv"
	"strings"
	"time"
)

// daysToHours turns "7d" into "168h", and returns any other text unchanged. Commands print days, so their
// flags accept them too.
func daysToHours(text string) string {
	number, isDays := strings.CutSuffix(text, "d")
	if days, err := strconv.ParseUint(number, 10, 16); isDays && err == nil {
		return fmt.Sprint(24*days, "h")
	}
	return text
}

// longDuration is a duration flag that also accepts days.
type longDuration time.Duration

func (d *longDuration) Type() string { return "duration" }

func (d *longDuration) String() string {
	if *d == 0 {
		return "0" // so that the help shows no default
	}
	return time.Duration(*d).String()
}

func (d *longDuration) Set(text string) error {
	v, err := time.ParseDuration(daysToHours(text))
	*d = longDuration(v)
	return err
}
