package main

import (
	"fmt"
	"slices"
	"strings"
)

// name is embedded in things that flags can select.
type name string

func (n name) String() string { return string(n) }

func names[T fmt.Stringer](all []T) string {
	var list []string
	for _, item := range all {
		list = append(list, item.String())
	}
	return strings.Join(list, ", ")
}

// choose returns the items that a flag's comma-separated list names, or all if it is empty. They keep their order.
func choose[T fmt.Stringer](flag, list string, all []T) ([]T, error) {
	if list == "" {
		return slices.Clone(all), nil
	}
	wanted := strings.Split(list, ",")
	for _, w := range wanted {
		if !slices.ContainsFunc(all, func(item T) bool { return item.String() == w }) {
			return nil, fmt.Errorf("%s has %q; choose from %s", flag, w, names(all))
		}
	}
	unwanted := func(item T) bool { return !slices.Contains(wanted, item.String()) }
	return slices.DeleteFunc(slices.Clone(all), unwanted), nil
}
