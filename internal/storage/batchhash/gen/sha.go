package main

import (
	. "github.com/mmcloughlin/avo/build"
	. "github.com/mmcloughlin/avo/operand"
	"github.com/mmcloughlin/avo/reg"
)

// shaLane is the registers of one message. The SHA instructions keep the variables in two of them, and read
// X0. X13 and X14 are scratch.
type shaLane struct {
	abef, cdgh Op
	w          [4]Op // the last sixteen words of the schedule
	saved      Mem
}

// generateSHA interleaves two messages. A round must wait for the one before it, so one message alone leaves
// the processor's SHA unit idle for half of the time.
func generateSHA(t tables) {
	args := beginKernel("blocksSHA")
	lanes := []shaLane{
		{reg.X1, reg.X2, [4]Op{reg.X3, reg.X4, reg.X5, reg.X6}, AllocLocal(digestBytes)},
		{reg.X7, reg.X8, [4]Op{reg.X9, reg.X10, reg.X11, reg.X12}, AllocLocal(digestBytes)},
	}
	for i, l := range lanes {
		loadShuffled(args.digest(i), t.swapAll, l.abef, l.cdgh)
		l.exchangeHalves()
	}
	args.forEachBlock(func() {
		for i, l := range lanes {
			MOVOU(l.abef, l.saved)
			MOVOU(l.cdgh, l.saved.Offset(16))
			loadShuffled(args.block(i), t.swapWords, l.w[:]...)
		}
		for step := range rounds / 4 {
			for _, l := range lanes {
				l.fourRounds(step, t.k)
			}
		}
		for _, l := range lanes {
			for half, r := range []Op{l.abef, l.cdgh} {
				MOVOU(l.saved.Offset(16*half), reg.X13)
				PADDD(reg.X13, r)
			}
		}
	})
	MOVOU(t.swapAll, reg.X14)
	for i, l := range lanes {
		l.exchangeHalves()
		for half, r := range []Op{l.abef, l.cdgh} {
			PSHUFB(reg.X14, r)
			MOVOU(r, args.digest(i).Offset(16*half))
		}
	}
	RET()
}

func loadShuffled(from, order Mem, to ...Op) {
	MOVOU(order, reg.X14)
	for i, r := range to {
		MOVOU(from.Offset(16*i), r)
		PSHUFB(reg.X14, r)
	}
}

// exchangeHalves turns abcd and efgh into abef and cdgh, and back.
func (l shaLane) exchangeHalves() {
	MOVO(l.cdgh, reg.X13)
	PUNPCKHQDQ(l.abef, reg.X13)
	PUNPCKLQDQ(l.abef, l.cdgh)
	MOVO(reg.X13, l.abef)
}

// fourRounds also replaces the four words that it has used by those of sixteen rounds later.
func (l shaLane) fourRounds(step int, k Mem) {
	w := func(i int) Op { return l.w[(step+i)%4] }
	MOVOU(k.Offset(16*step), reg.X0)
	PADDD(w(0), reg.X0)
	SHA256RNDS2(reg.X0, l.abef, l.cdgh)
	PSHUFD(U8(0x0e), reg.X0, reg.X0)
	SHA256RNDS2(reg.X0, l.cdgh, l.abef)
	if 4*step+16 >= rounds {
		return
	}
	SHA256MSG1(w(1), w(0))
	MOVO(w(3), reg.X13)
	PALIGNR(U8(4), w(2), reg.X13)
	PADDD(reg.X13, w(0))
	SHA256MSG2(w(3), w(0))
}
