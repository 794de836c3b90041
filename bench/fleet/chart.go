package main

import (
	"bytes"
	"fmt"
)

// drawModes returns an SVG with a panel for each mode: the takes that it allows in each second of the first main load.
func drawModes(seed uint64) []byte {
	const (
		left, panel, bar = 44, 240, 11 // widths in pixels; a pixel of height is a take
		base, limit      = 222, 100
	)
	var b bytes.Buffer
	add := func(format string, args ...any) { fmt.Fprintf(&b, format+"\n", args...) }
	l := mainLoads[0]
	add(`<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 760 250" font-family="sans-serif" font-size="13">`)
	add(`<g fill="#737c87">`) // the colors suit both a light and a dark page
	add(`<text x="%d" y="22">Allowed takes in each second: %d processes send %g, and a fixed window allows %d</text>`,
		left, l.processes, l.perSecond, limit)
	for i, mode := range []string{"strict", "leased", "soft"} {
		o, x := l.run(mode, seed), left+i*panel
		add(`<text x="%d" y="54"><tspan font-weight="bold">%s</tspan> allows %.0f a second</text>`,
			x, mode, sum(o.allowed)/loadLength.Seconds())
		add(`<text x="%d" y="72">%.1f%% of takes wait for the store</text>`, x, 100*o.waited)
		for second, takes := range o.bySecond() {
			add(`<rect x="%d" y="%g" width="%d" height="%g" fill="#4c8bd9"/>`, x+second*bar, base-takes, bar-2, takes)
		}
		add(`<text x="%d" y="240">0</text><text x="%d" y="240" text-anchor="end">%g s</text>`,
			x, x+len(o.bySecond())*bar, loadLength.Seconds())
	}
	add(`<path d="M%d %dH746" stroke="#e0443e" stroke-dasharray="4 3"/>`, left-4, base-limit)
	add(`<text x="%d" y="%d" text-anchor="end" fill="#e0443e">%d</text>`, left-8, base-limit+4, limit)
	add(`</g></svg>`)
	return b.Bytes()
}
