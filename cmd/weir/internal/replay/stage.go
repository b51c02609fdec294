package replay

import (
	"github.com/weir-agent/weir/internal/storage/tally"
	"github.com/weir-agent/weir/wab"
)

// A run keeps the order of each key by sending a shard's letters before its segments. That is right as long as the
// segments were deleted oldest first. But a backup that was never pruned has old segments, then a gap whose records
// are letters, and then new segments. So a run has stages: each takes the letters up to the next segment, and the
// segments up to the next letter. Most runs have one stage.

// nextStage begins a stage, and returns the shards that have segments in it. It returns false if nothing is left.
func (p *Plan) nextStage() (withSegments []*shard, ok bool) {
	for _, s := range p.all {
		if s.nextStage() {
			withSegments = append(withSegments, s)
		}
		ok = ok || len(s.staged) > 0
	}
	return withSegments, ok || len(withSegments) > 0
}

// nextStage reports whether the stage has segments of s.
func (s *shard) nextStage() bool {
	before := func(pos wab.Position) tally.Ranges { return tally.Ranges{{To: pos}} }
	ahead := s.selected.Without(before(s.stageEnd))
	if len(ahead) == 0 {
		s.staged = s.unstaged
		s.unstaged = nil
		return false
	}
	s.staged = intersect(s.unstaged, before(ahead[0].From))
	s.unstaged = s.unstaged.Without(s.staged)
	if len(s.unstaged) > 0 {
		ahead = intersect(ahead, before(s.unstaged[0].From))
	}
	s.stageEnd = ahead[len(ahead)-1].To
	s.Confirm(ahead[0].From, nil)
	return true
}
