// Command gen writes the assembly of package batchhash. It is a module of its own, to keep avo out of weir's
// dependencies. The names of variables and functions are those of FIPS 180-4, section 6.2.
package main

import (
	"math"
	"math/big"

	. "github.com/mmcloughlin/avo/build"
	. "github.com/mmcloughlin/avo/operand"
	"github.com/mmcloughlin/avo/reg"
)

const (
	blockBytes  = 64
	digestBytes = 32
	rounds      = 64
)

func main() {
	ConstraintExpr("!purego")
	t := newTables()
	vectors{tables: t, lanes: 8}.generate("blocksAVX2")
	vectors{tables: t, lanes: 16}.generate("blocksAVX512")
	generateSHA(t)
	generateCPUID()
	Generate()
}

// tables are the constants in memory.
type tables struct {
	k Mem
	// swapWords reverses the bytes of each word in a shuffle, and swapAll reverses all sixteen.
	swapWords, swapAll Mem
}

func newTables() (t tables) {
	// K is the fractional parts of the cube roots of the first primes.
	t.k = GLOBL("k", RODATA|NOPTR)
	for n, found := int64(2), 0; found < rounds; n++ {
		if big.NewInt(n).ProbablyPrime(0) {
			_, fraction := math.Modf(math.Cbrt(float64(n)))
			DATA(4*found, U32(fraction*(1<<32)))
			found++
		}
	}
	t.swapWords = GLOBL("swapWords", RODATA|NOPTR)
	for at := 0; at < 64; at += 16 {
		DATA(at, U64(0x0405060700010203))
		DATA(at+8, U64(0x0c0d0e0f08090a0b))
	}
	t.swapAll = GLOBL("swapAll", RODATA|NOPTR)
	DATA(0, U64(0x08090a0b0c0d0e0f))
	DATA(8, U64(0x0001020304050607))
	return t
}

// arguments are those of a kernel, which the type kernel of package batchhash describes.
type arguments struct{ digests, data, offsets, blocks reg.Register }

func beginKernel(name string) arguments {
	TEXT(name, 0, "func(digests *[16][32]byte, data *byte, offsets *[16]int, blocks int)")
	return arguments{
		digests: Load(Param("digests"), GP64()),
		data:    Load(Param("data"), GP64()),
		offsets: Load(Param("offsets"), GP64()),
		blocks:  Load(Param("blocks"), GP64()),
	}
}

func (a arguments) digest(lane int) Mem { return Mem{Base: a.digests, Disp: digestBytes * lane} }

// block returns the address of a lane's current block.
func (a arguments) block(lane int) Mem {
	offset := GP64()
	MOVQ(Mem{Base: a.offsets, Disp: 8 * lane}, offset)
	return Mem{Base: a.data, Index: offset, Scale: 1}
}

func (a arguments) forEachBlock(body func()) {
	Label("block")
	body()
	ADDQ(U8(blockBytes), a.data)
	DECQ(a.blocks)
	JNZ(LabelRef("block"))
}

func generateCPUID() {
	TEXT("cpuid", NOSPLIT, "func(leaf uint32) (eax, ebx uint32)")
	Load(Param("leaf"), reg.EAX)
	XORL(reg.ECX, reg.ECX)
	CPUID()
	Store(reg.EAX, Return("eax"))
	Store(reg.EBX, Return("ebx"))
	RET()
}
