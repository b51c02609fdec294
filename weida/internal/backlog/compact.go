package backlog

const (
	// maxReplayBytes is about the most that Load reads after a checkpoint, unless that is itself large.
	maxReplayBytes = 32 << 20
	// recordWork is the least that a record counts towards maxReplayBytes.
	recordWork = 64
	// checkpointShare limits checkpoints to that fraction of what is written, unless space is tight.
	checkpointShare = 8
	// moveBytes is the least that a call of Compact copies, if there is that much to copy.
	moveBytes = 1 << 20
	// pauseCalls is the number of calls for which Compact writes nothing after a failure.
	pauseCalls = 8
)

// saved describes the newest checkpoint. If there is none, it stands for the start of the log.
type saved struct {
	span
	size  int64
	since int64 // the work of replaying what follows it
}

// plan is the state of compaction.
type plan struct {
	upTo  int64 // live data before this offset is to be copied to the end of the log
	churn int64 // bytes written or settled since upTo was chosen
	end   int64 // Backlog.end after the last call of Compact
	pause int
}

// needed returns the first span that the log must keep.
func (b *Backlog) needed() span {
	if p := b.x.front(); p != nil && p.spans[0].from.before(b.saved.from) {
		return p.spans[0]
	}
	return b.saved.span
}

// Compact does the upkeep that is due after an Append, in proportion to its size. It copies old live data
// to the end of the log, writes a checkpoint, and trims the log. If tight is set, it works harder for less
// space. A step that fails is tried again by a later call.
func (b *Backlog) Compact(tight bool) {
	b.io.Lock()
	defer b.io.Unlock()
	_ = b.saveLoss() // the next call tries again
	if tight || b.plan.churn >= b.opts.SlackBytes/4 {
		b.plan.upTo, b.plan.churn = b.wasteful(tight), 0
	}
	if b.plan.pause > 0 {
		b.plan.pause--
	} else if b.rewrite(max(moveBytes, 4*(b.end-b.plan.end)), tight) != nil {
		b.plan.pause = pauseCalls
	}
	b.plan.end = b.end
	b.trim()
}

// wasteful returns the end of the longest prefix of the log that is worth copying out of. Copying a
// prefix frees space as it goes, so it needs little to start with.
func (b *Backlog) wasteful(tight bool) (upTo int64) {
	start, live, counted := b.needed().offset, int64(0), false
	consider := func(end int64) {
		if !counted && end > b.saved.offset {
			live, counted = live+b.saved.size, true
		}
		allowed := 2*live + b.opts.SlackBytes
		if tight {
			allowed = live + live/4 + b.opts.SlackBytes/4
		}
		if end-start > allowed {
			upTo = end
		}
	}
	for _, p := range b.x.order {
		if p.count > 0 {
			consider(p.spans[0].offset)
			live += p.size() + b.opts.AppendBytes
		}
	}
	consider(b.end)
	return upTo
}

// rewrite copies about budget bytes of pages as planned, and writes a checkpoint if one is due.
func (b *Backlog) rewrite(budget int64, tight bool) error {
	for p := b.x.front(); p != nil && budget > 0 && p.spans[0].offset < b.plan.upTo; p = b.x.front() {
		if b.saved.from.before(p.spans[0].from) { // no space is freed until the checkpoint has moved
			if err := b.save(); err != nil {
				return err
			}
		}
		budget -= max(p.size(), b.x.pageBytes/4)
		if err := b.move(p); err != nil {
			return err
		}
		b.x.order[0], b.x.order = nil, append(b.x.order, p)[1:]
	}
	interval := max(min(b.opts.SlackBytes, maxReplayBytes), checkpointShare*b.saved.size)
	if tight { // Prove must find room for what follows the checkpoint
		interval /= 4
	}
	if b.saved.since >= interval || b.needed() == b.saved.span && b.saved.offset < b.plan.upTo {
		return b.save()
	}
	return nil
}

// move copies the messages of p to the end of the log. The caller corrects index.order.
func (b *Backlog) move(p *page) error {
	all, err := b.read(p)
	if len(all) == 0 {
		return err
	}
	var records [][]byte
	for _, m := range all {
		records = AppendMessage(records, m.Seq, m.Attempts, m.Message)
	}
	at, err := b.wrote(b.log.Append(records, Sync))
	if err == nil {
		p.spans = []span{at}
	}
	return err
}

// save writes a checkpoint.
func (b *Backlog) save() error {
	at, err := b.wrote(b.log.Append(b.x.checkpoint(b.end), Sync))
	if err == nil {
		b.saved = saved{span: at, size: b.end - at.offset}
		b.log.Mark(at.from)
	}
	return err
}

// Save writes a checkpoint, unless nothing has changed since the last, and trims the log.
func (b *Backlog) Save() (err error) {
	b.io.Lock()
	defer b.io.Unlock()
	_ = b.saveLoss() // the checkpoint has the count too
	if b.saved.since > 0 || b.isLossUnsaved {
		err = b.save()
	}
	b.trim()
	return err
}

// CheckpointBytes returns the size of the newest checkpoint.
func (b *Backlog) CheckpointBytes() int64 {
	b.io.Lock()
	defer b.io.Unlock()
	return b.saved.size
}

func (b *Backlog) trim() {
	first := b.needed()
	worth := b.opts.TrimBytes == 0 || first.offset-b.start >= b.opts.TrimBytes
	if b.front.before(first.from) && worth && b.log.Trim(first.from) == nil {
		b.front, b.start = first.from, first.offset
	}
}
