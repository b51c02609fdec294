package main

import (
	. "github.com/mmcloughlin/avo/build"
	. "github.com/mmcloughlin/avo/operand"
	"github.com/mmcloughlin/avo/reg"
)

// vectors generates a kernel in which a register holds the same word of every lane. AVX2 and AVX-512 differ only
// in the methods of instructions.go.
//
// Registers 0 to 7 are the working variables, and 8 to 15 are scratch. They are assigned here because avo might
// choose one above 15, which AVX2 does not have.
type vectors struct {
	tables
	lanes int
}

func (v vectors) bytes() int { return 4 * v.lanes }

func (v vectors) registers(first, n int) (all []reg.VecPhysical) {
	for i := range n {
		all = append(all, v.register(first+i))
	}
	return all
}

func (v vectors) generate(name string) {
	args := beginKernel(name)
	state := v.registers(0, 8)
	w := v.alignedLocal(rounds + len(state))
	saved := w.Offset(rounds * v.bytes())
	v.load(args.digest, 0, state[:4])
	v.load(args.digest, 16, state[4:])
	args.forEachBlock(func() {
		for i, r := range state {
			v.move(r, saved.Offset(i*v.bytes()))
		}
		words := v.registers(8, 4)
		for t := 0; t < 16; t += len(words) {
			v.load(args.block, 4*t, words)
			for i, r := range words {
				v.move(r, w.Offset((t+i)*v.bytes()))
			}
		}
		v.allRounds(w)
		for i, r := range state {
			VPADDD(saved.Offset(i*v.bytes()), r, r)
		}
	})
	v.store(state[:4], args.digest, 0)
	v.store(state[4:], args.digest, 16)
	VZEROUPPER()
	RET()
}

// alignedLocal returns room on the stack for n registers.
func (v vectors) alignedLocal(n int) Mem {
	base := GP64()
	LEAQ(AllocLocal((n+1)*v.bytes()).Offset(v.bytes()-1), base)
	ANDQ(I8(-v.bytes()), base)
	return Mem{Base: base}
}

// load reads four big-endian words of each lane into four registers.
func (v vectors) load(address func(lane int) Mem, offset int, to []reg.VecPhysical) {
	for lane := range v.lanes {
		v.insert(address(lane).Offset(offset), to[lane%4], lane/4)
	}
	v.transpose(to)
}

// store is the inverse of load.
func (v vectors) store(from []reg.VecPhysical, address func(lane int) Mem, offset int) {
	v.transpose(from)
	for lane := range v.lanes {
		v.extract(from[lane%4], lane/4, address(lane).Offset(offset))
	}
}

// transpose transposes the 4 by 4 words in each 128-bit part of four registers, and changes their byte order.
func (v vectors) transpose(r []reg.VecPhysical) {
	t := v.registers(12, 4)
	VPUNPCKLDQ(r[1], r[0], t[0])
	VPUNPCKHDQ(r[1], r[0], t[1])
	VPUNPCKLDQ(r[3], r[2], t[2])
	VPUNPCKHDQ(r[3], r[2], t[3])
	VPUNPCKLQDQ(t[2], t[0], r[0])
	VPUNPCKHQDQ(t[2], t[0], r[1])
	VPUNPCKLQDQ(t[3], t[1], r[2])
	VPUNPCKHQDQ(t[3], t[1], r[3])
	for _, x := range r {
		VPSHUFB(v.swapWords, x, x)
	}
}

// allRounds loops over eight rounds at a time, after which each variable is back in its register.
func (v vectors) allRounds(schedule Mem) {
	w := Mem{Base: GP64()}
	k := Mem{Base: GP64()}
	LEAQ(schedule, w.Base)
	LEAQ(v.k, k.Base)
	loop := func(label string, rounds int, extends bool) {
		left := GP32()
		MOVL(U32(rounds/8), left)
		Label(label)
		for t := range 8 {
			v.round(t, w.Offset(t*v.bytes()), k.Offset(4*t))
			if extends {
				v.extend(w.Offset((t + 16) * v.bytes()))
			}
		}
		ADDQ(U32(8*v.bytes()), w.Base)
		ADDQ(U8(8*4), k.Base)
		DECL(left)
		JNZ(LabelRef(label))
	}
	loop("early", rounds-16, true)
	loop("late", 16, false)
}

// round renames the variables instead of moving them: the new a is left in h, and the new e in d.
func (v vectors) round(t int, w, k Mem) {
	variable := func(i int) Op { return v.register((i + 8 - t) % 8) }
	a, b, c, d := variable(0), variable(1), variable(2), variable(3)
	e, f, g, h := variable(4), variable(5), variable(6), variable(7)
	x := v.register(8)
	VPBROADCASTD(k, x)
	VPADDD(w, x, x)
	VPADDD(x, h, h)
	v.choose(e, f, g, x)
	VPADDD(x, h, h)
	v.addSigma(e, 6, 11, 25, v.rotate, h)
	VPADDD(h, d, d)
	v.majority(a, b, c, x)
	VPADDD(x, h, h)
	v.addSigma(a, 2, 13, 22, v.rotate, h)
}

// extend computes the word w of the schedule from those before it.
func (v vectors) extend(w Mem) {
	before := func(n int) Mem { return w.Offset(-n * v.bytes()) }
	x, sum := v.register(8), v.register(9)
	v.move(before(16), sum)
	VPADDD(before(7), sum, sum)
	v.move(before(15), x)
	v.addSigma(x, 7, 18, 3, shift, sum)
	v.move(before(2), x)
	v.addSigma(x, 17, 19, 10, shift, sum)
	v.move(sum, w)
}

// addSigma adds rotate(x, p) ^ rotate(x, q) ^ third(x, r) to sum.
func (v vectors) addSigma(x Op, p, q, r U8, third func(x Op, by U8, to Op), sum Op) {
	t := v.registers(10, 3)
	v.rotate(x, p, t[0])
	v.rotate(x, q, t[1])
	third(x, r, t[2])
	v.xorBoth(t[1], t[2], t[0])
	VPADDD(t[0], sum, sum)
}
