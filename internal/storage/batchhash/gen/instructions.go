package main

import (
	. "github.com/mmcloughlin/avo/build"
	. "github.com/mmcloughlin/avo/operand"
	"github.com/mmcloughlin/avo/reg"
)

// VPTERNLOGD takes a function of three bits as a truth table, which is that function of these columns. The
// operands are written in the order z, y, x, and the result replaces x.
const (
	columnX U8 = 0b11110000
	columnY U8 = 0b11001100
	columnZ U8 = 0b10101010
)

func (v vectors) avx512() bool { return v.lanes == 16 }

func (v vectors) register(number int) reg.VecPhysical {
	size := reg.S256
	if v.avx512() {
		size = reg.S512
	}
	return reg.Vector.Lookup(reg.Index(number), size).(reg.VecPhysical)
}

func (v vectors) move(from, to Op) {
	if v.avx512() {
		VMOVDQU32(from, to)
		return
	}
	VMOVDQU(from, to)
}

// insert sets a 128-bit part of a register. Part 0 clears the others.
func (v vectors) insert(from Mem, to reg.VecPhysical, part int) {
	switch {
	case part == 0:
		VMOVDQU(from, to.AsX())
	case v.avx512():
		VINSERTI32X4(U8(part), from, to, to)
	default:
		VINSERTI128(U8(part), from, to, to)
	}
}

func (v vectors) extract(from reg.VecPhysical, part int, to Mem) {
	if v.avx512() {
		VEXTRACTI32X4(U8(part), from, to)
		return
	}
	VEXTRACTI128(U8(part), from, to)
}

func shift(x Op, by U8, to Op) { VPSRLD(by, x, to) }

func (v vectors) rotate(x Op, by U8, to Op) {
	if v.avx512() {
		VPRORD(by, x, to)
		return
	}
	t := v.register(15)
	VPSRLD(by, x, to)
	VPSLLD(32-by, x, t)
	VPOR(t, to, to)
}

func (v vectors) xorBoth(y, z, into Op) {
	if v.avx512() {
		VPTERNLOGD(columnX^columnY^columnZ, z, y, into)
		return
	}
	VPXOR(y, into, into)
	VPXOR(z, into, into)
}

// choose takes y's bit where x has a one, and z's elsewhere.
func (v vectors) choose(x, y, z, to Op) {
	if v.avx512() {
		v.move(x, to)
		VPTERNLOGD(columnX&columnY|columnZ&^columnX, z, y, to)
		return
	}
	VPXOR(y, z, to)
	VPAND(x, to, to)
	VPXOR(z, to, to)
}

func (v vectors) majority(x, y, z, to Op) {
	if v.avx512() {
		v.move(x, to)
		VPTERNLOGD(columnX&columnY|columnX&columnZ|columnY&columnZ, z, y, to)
		return
	}
	differ := v.register(15)
	VPXOR(y, z, differ)
	v.choose(differ, x, z, to)
}
