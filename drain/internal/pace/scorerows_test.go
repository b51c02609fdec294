package pace

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"time"
)

// A score compares the pace with an ideal sender in the same history. Both figures are ratios, so 1 is ideal and lower
// is better. A figure that a history does not measure is 1.
type score struct {
	// wait is the median wait of the endpoint's other users.
	wait float64
	// late is the time to catch up or, for a job, the longest delay of a record.
	late float64
}

func (s score) String() string { return fmt.Sprintf("wait %.2f and late %.2f", s.wait, s.late) }

// A scoreRow is one kind of history. The rows of a group are judged together, because a single row is noisy.
type scoreRow struct {
	group, name string
	measure     func(firstSeed uint64) score
}

// These groups have targets.
const (
	evenFleets   = "fleet after an outage"
	mixedBacklog = "mixed backlog"
	mixedJob     = "mixed job"
	mixedFleets  = "mixed fleet at a full API"
)

const (
	seedsPerRow = 5
	// At an input of 0.3, the catch-up takes half as long as the outage.
	shortOutage = 10 * time.Minute
	longOutage  = 110 * time.Minute
)

func scoreRows() []scoreRow {
	return slices.Concat(
		evenFleetRows(), jobFleetRows(), mixedRows(), mixedFleetRows(), variedRows(), flowRows(), sweepRows(),
	)
}

func fleetRow(group, name string, f fleet) scoreRow {
	f.senders = cmp.Or(f.senders, 1)
	f.skew = cmp.Or(f.skew, 50*ms)
	// A seed also sets the time of the joint cuts. If all rows had the same seeds, their luck would not average out.
	offset := uint64(crc32.ChecksumIEEE([]byte(group+name))) << 32
	return scoreRow{group, name, func(firstSeed uint64) score { return f.score(offset + firstSeed) }}
}

// score returns the medians of some seeds.
func (f fleet) score(firstSeed uint64) score {
	var waits, lates []float64
	for i := range uint64(seedsPerRow) {
		got := f.run(firstSeed + i)
		waits = append(waits, got.wait)
		lates = append(lates, got.late)
	}
	f.isIdeal = true
	ideal := f.run(firstSeed)
	return score{wait: median(waits) / ideal.wait, late: median(lates) / ideal.late}
}

// evenFleetRows has senders whose requests all cost about the same.
func evenFleetRows() (rows []scoreRow) {
	const lessCapacity = "fleet after a stall or slowdown"
	for _, row := range []struct {
		group, name string
		fleet
	}{
		{evenFleets, "5 minutes", fleet{input: 0.3, outage: shortOutage}},
		{evenFleets, "55 minutes", fleet{input: 0.3, outage: longOutage}},
		{evenFleets, "batches", fleet{input: 0.3, outage: shortOutage, batch: 1000}},
		{evenFleets, "a restart", fleet{input: 0.3, outage: shortOutage, restarts: true}},
		{evenFleets, "uneven requests", fleet{input: 0.3, outage: shortOutage, spread: 1}},
		{evenFleets, "a pool", fleet{input: 0.3, outage: shortOutage, pool: 2 * time.Second}},
		{evenFleets, "clocks 2 s apart", fleet{input: 0.3, outage: longOutage, skew: 2 * time.Second}},
		{"fleet with unrelated clocks", "55 minutes", fleet{input: 0.3, outage: longOutage, skew: time.Hour}},
		{lessCapacity, "a stall", fleet{input: 0.6, stall: 20 * time.Second}},
		{lessCapacity, "3 minutes", fleet{input: 0.5, slowdown: 3 * time.Minute}},
		{lessCapacity, "30 minutes", fleet{input: 0.5, slowdown: 30 * time.Minute}},
	} {
		for _, senders := range []int{3, 10, 20} {
			row.senders = senders
			row.slowerBy = min(4, 40/senders)
			rows = append(rows, fleetRow(row.group, fmt.Sprintf("%s, %d senders", row.name, senders), row.fleet))
		}
	}
	return rows
}

// jobFleetRows has senders with even requests whose jobs begin together, and often end between two joint cuts.
func jobFleetRows() (rows []scoreRow) {
	for _, senders := range []int{3, 10, 20} {
		for _, every := range []time.Duration{time.Minute, 5 * time.Minute} {
			f := fleet{senders: senders, input: 0.05, every: every, length: 30 * time.Minute}
			f.burst = int(0.6 * fleetCapacity * every.Seconds())
			rows = append(rows, fleetRow("fleet of jobs", fmt.Sprintf("every %v, %d senders", every, senders), f))
		}
	}
	return rows
}

// mixedRows has a lone sender with runs of quick and slow records, at an API with room.
func mixedRows() (rows []scoreRow) {
	roomy := fleet{workers: 64, work: 100 * ms, spread: 0.2}
	addMix := func(name string, runs int, ratio float64, varied bool) {
		f := roomy
		f.input = 0.01
		f.runs = runs
		f.ratio = ratio
		f.varied = varied
		f.burst = 8000
		rows = append(rows, fleetRow(mixedBacklog, name, f))
		f.burst = 600
		f.every = time.Minute
		f.length = 20 * time.Minute
		rows = append(rows, fleetRow(mixedJob, name, f))
	}
	for _, runs := range []int{20, 50, 1000} {
		for _, ratio := range []float64{3, 6, 30} {
			addMix(fmt.Sprintf("runs of %d, %v times as slow", runs, ratio), runs, ratio, false)
		}
	}
	for _, runs := range []int{50, 1000} {
		addMix(fmt.Sprintf("runs of %d, of any cost", runs), runs, 10, true)
	}

	for _, row := range []struct {
		group, name string
		fleet
	}{
		{"mixed outage", "runs of 20", fleet{input: 0.055, outage: shortOutage, runs: 20, ratio: 6}},
		{"burst of slow records", "1,000", fleet{input: 0.02, burst: 1000, runs: 1e6, ratio: 6}},
		{"more traffic and latency", "in a second", fleet{input: 0.15, length: shortOutage, growth: time.Second}},
		{"more traffic and latency", "in a minute", fleet{input: 0.15, length: shortOutage, growth: time.Minute}},
	} {
		row.workers = roomy.workers
		row.work = roomy.work
		row.spread = roomy.spread
		rows = append(rows, fleetRow(row.group, row.name, row.fleet))
	}
	return rows
}

// mixedFleetRows has both difficulties: other senders, and mixed costs.
func mixedFleetRows() (rows []scoreRow) {
	for _, senders := range []int{1, 3, 10, 20} {
		for _, f := range []fleet{{runs: 50, ratio: 6}, {runs: 1000, ratio: 6}, {runs: 20, ratio: 30}} {
			f.senders = senders
			f.input = 0.3
			f.outage = 2 * shortOutage
			f.work = scaled(fleetWork, 1/f.meanCost())
			name := fmt.Sprintf("runs of %d, %v times as slow, %d senders", f.runs, f.ratio, senders)
			rows = append(rows, fleetRow(mixedFleets, name, f))
		}
	}
	for _, senders := range []int{3, 10, 20} {
		f := fleet{senders: senders, workers: 128, work: 100 * ms, runs: 50, ratio: 6, input: 0.01, burst: 40000}
		rows = append(rows, fleetRow("mixed fleet at an API with room", fmt.Sprintf("%d senders", senders), f))
	}
	return rows
}

// variedRows changes the API and the input in ways that the other rows do not. Do not tune a rule on these rows, so
// that they can show whether it generalizes.
func variedRows() (rows []scoreRow) {
	const short, long = shortOutage, longOutage
	add := func(group string, fleets map[string]fleet) {
		for _, name := range slices.Sorted(maps.Keys(fleets)) {
			rows = append(rows, fleetRow(group, name, fleets[name]))
		}
	}
	add("other fleets", map[string]fleet{
		"50 senders":           {senders: 50, input: 0.3, outage: short},
		"a quick API":          {senders: 6, work: 20 * ms, input: 0.3, outage: 4 * time.Minute},
		"a slow API":           {senders: 6, workers: 32, work: 2 * time.Second, input: 0.3, outage: long},
		"clocks 10 s apart":    {senders: 6, input: 0.3, outage: long, skew: 10 * time.Second},
		"unrelated clocks":     {senders: 6, input: 0.3, outage: long, skew: time.Hour},
		"a pool and a restart": {senders: 6, input: 0.3, outage: short, restarts: true, pool: 2 * time.Second},
		"nearly full":          {senders: 5, input: 0.8, outage: 5 * time.Minute},
	})
	add("other mixes", map[string]fleet{
		"a quick API":    {workers: 32, work: 10 * ms, runs: 200, ratio: 10, input: 0.2, outage: 5 * time.Minute},
		"a slow API":     {workers: 100, work: time.Second, runs: 30, ratio: 5, input: 0.2, outage: 3 * short},
		"rare slow runs": {workers: 64, work: 50 * ms, runs: 100, ratio: 20, rare: true, input: 0.1, outage: short},
		"any cost":       {workers: 64, work: 50 * ms, runs: 100, ratio: 30, varied: true, input: 0.1, outage: short},
		"uneven":         {workers: 64, work: 100 * ms, runs: 100, ratio: 8, spread: 0.8, input: 0.1, outage: short},
		"batches":        {workers: 32, work: 100 * ms, runs: 30, ratio: 5, batch: 100, input: 0.2, outage: short},
		"a job every 5 minutes": {
			workers: 64, work: 100 * ms, runs: 100, ratio: 8, input: 0.005,
			burst: 5000, every: 5 * time.Minute, length: time.Hour,
		},
		"a job every 15 s": {
			workers: 64, work: 100 * ms, runs: 30, ratio: 4, input: 0.005,
			burst: 300, every: 15 * time.Second, length: 3 * short,
		},
	})
	add("other mixed fleets", map[string]fleet{
		"unrelated clocks": {senders: 10, work: 60 * ms, runs: 50, ratio: 6, input: 0.3, outage: long, skew: time.Hour},
		"55 minutes":       {senders: 6, work: 50 * ms, runs: 100, ratio: 10, varied: true, input: 0.3, outage: long},
		"a pool":           {senders: 6, work: 60 * ms, runs: 50, ratio: 6, input: 0.3, outage: 2 * short, pool: 2000 * ms},
		"rare slow runs":   {senders: 6, work: 50 * ms, runs: 50, ratio: 30, rare: true, input: 0.3, outage: 3 * short},
		"the same, alone":  {work: 50 * ms, runs: 50, ratio: 30, rare: true, input: 0.3, outage: 3 * short},
		"less capacity":    {senders: 4, work: 60 * ms, runs: 50, ratio: 6, input: 0.5, slowdown: short, slowerBy: 3},
		"a stall":          {senders: 4, work: 60 * ms, runs: 50, ratio: 6, input: 0.6, stall: 20 * time.Second},
	})
	return rows
}

// flowRows has a lone sender with a steady input, whose endpoint changes.
func flowRows() (rows []scoreRow) {
	slower := slowerFlows()
	for _, name := range slices.Sorted(maps.Keys(slower)) {
		rows = append(rows, scoreRow{"slower endpoint", name, slower[name].scoreLateness})
	}
	full := overloadingFlows()
	for _, name := range slices.Sorted(maps.Keys(full)) {
		rows = append(rows, scoreRow{"full endpoint", name, full[name].scoreLoad})
	}
	return rows
}

// scoreLateness compares the longest waits of a record. Any wait below a second counts as a second.
func (f flow) scoreLateness(firstSeed uint64) score {
	f.workers = 64
	f.length = 2 * time.Minute
	longestWait := func(seed uint64) float64 {
		f.backlog = []int{0, 10, 30, 2000}[seed%4]
		return max(f.run(seed).longestWait.Seconds(), 1)
	}
	var waits []float64
	for i := range uint64(8 * seedsPerRow) {
		waits = append(waits, longestWait(8*firstSeed+i))
	}
	f.isIdeal = true
	return score{wait: 1, late: median(waits) / longestWait(0)}
}

// scoreLoad takes the requests for each worker as the wait, since another user would queue behind them.
func (f flow) scoreLoad(firstSeed uint64) score {
	f.length = 3 * time.Minute
	var loads []float64
	for i := range uint64(2 * seedsPerRow) {
		f.backlog = int(i%2) * 2000
		loads = append(loads, f.run(2*firstSeed+i).settledLoad.value)
	}
	return score{wait: median(loads), late: 1}
}

// A sweep draws its histories at random, because chosen rows miss the gaps between them.
type sweep struct{ isFleet, isMixed, hasUnrelatedClocks bool }

const historiesPerSweep = 100

// Each sweep is a group of its own, with a row for each quantile.
func sweepRows() (rows []scoreRow) {
	for _, kind := range []struct {
		group string
		sweep
	}{
		{"random mixes", sweep{isMixed: true}},
		{"random fleets", sweep{isFleet: true}},
		{"random fleets with unrelated clocks", sweep{isFleet: true, hasUnrelatedClocks: true}},
		{"random mixed fleets", sweep{isFleet: true, isMixed: true}},
	} {
		var waits, lates []float64 // the rows of a group are measured in turn, and share these histories
		for _, percentile := range []int{50, 90, 98} {
			measure := func(firstSeed uint64) score {
				if waits == nil {
					waits, lates = kind.run(firstSeed)
				}
				i := historiesPerSweep * percentile / 100
				return score{wait: waits[i], late: lates[i]}
			}
			rows = append(rows, scoreRow{kind.group, fmt.Sprintf("%dth percentile", percentile), measure})
		}
	}
	return rows
}

// run returns the sorted figures of the histories. The ideal sender uses all the capacity, so a backlog is late by the
// inverse of the use.
func (s sweep) run(firstSeed uint64) (waits, lates []float64) {
	for i := range uint64(historiesPerSweep) {
		seed := 1000*firstSeed + i
		f := s.draw(seed)
		got := f.run(seed)
		// With one request each, the senders may already outnumber the workers.
		idealWait := f.work.Seconds() * f.meanCost() * max(float64(f.senders)/float64(f.workers)/0.9, 1)
		waits = append(waits, got.wait/idealWait)
		lates = append(lates, 1/got.use)
	}
	slices.Sort(waits)
	slices.Sort(lates)
	return waits, lates
}

// draw returns a fleet whose backlog outlasts its history.
func (s sweep) draw(seed uint64) fleet {
	random := rand.New(rand.NewPCG(seed, 3))
	between := func(least, most float64) float64 { return least * math.Pow(most/least, random.Float64()) }
	f := fleet{senders: 1, skew: 50 * ms, input: 0.1, burst: 1e7, length: 20 * time.Minute, ratio: 1}
	f.spread = between(0.1, 0.6)
	if s.isFleet {
		f.senders = int(between(2, 25))
	}
	if s.hasUnrelatedClocks {
		f.skew = time.Hour
	}
	if s.isMixed {
		f.runs = int(between(10, 1000))
		f.ratio = between(2, 30)
		f.varied = random.IntN(2) == 0
	}
	meanSeconds := between(0.1, 1.5)
	f.work = scaled(time.Second, meanSeconds/f.meanCost())
	f.workers = int(between(4, 80*meanSeconds))
	if !s.isFleet {
		f.workers *= 2
	}
	return f
}
