package simulate

import "time"

const maxSteps = 60

// Chart divides the log's period into at most 60 steps of a round length.
type Chart struct {
	Start    time.Time `json:"start"`
	StepMS   int64     `json:"step_ms"`
	Requests []int64   `json:"requests"` // in each step
}

func newChart(from, to time.Time) Chart {
	const s, m, h = time.Second, time.Minute, time.Hour
	round := []time.Duration{
		s, 2 * s, 5 * s, 10 * s, 30 * s, m, 2 * m, 5 * m, 10 * m, 30 * m, h, 2 * h, 3 * h, 6 * h, 12 * h,
	}
	for i := 0; ; i++ {
		step := time.Duration(i-len(round)+1) * 24 * h
		if i < len(round) {
			step = round[i]
		}
		start := from.Truncate(min(step, 24*h))
		if steps := to.Sub(start)/step + 1; steps <= maxSteps {
			return Chart{Start: start, StepMS: step.Milliseconds(), Requests: make([]int64, steps)}
		}
	}
}

// count adds 1 to the step of counts that has this time, if there is one.
func (c *Chart) count(counts []int64, ns int64) {
	since := ns - c.Start.UnixNano()
	if step := since / (c.StepMS * int64(time.Millisecond)); since >= 0 && step < int64(len(counts)) {
		counts[step]++
	}
}

func (c *Chart) end() time.Time {
	return c.Start.Add(time.Duration(int64(len(c.Requests))*c.StepMS) * time.Millisecond)
}
