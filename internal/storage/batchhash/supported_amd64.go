//go:build !purego

package batchhash

import (
	"os"
	"slices"
	"strings"

	"golang.org/x/sys/cpu"
)

// supportedKernels returns the kernels whose instructions this processor has, the fastest first.
func supportedKernels() (kernels []kernel) {
	sha := hasSHA()
	if cpu.X86.HasAVX2 && cpu.X86.HasAVX512F && cpu.X86.HasAVX512BW {
		wide := kernel{name: "AVX-512", lanes: 16, breakEven: 3, run: blocksAVX512}
		if sha {
			wide.breakEven = wide.lanes
		}
		kernels = append(kernels, wide)
	}
	if sha {
		kernels = append(kernels, kernel{name: "SHA", lanes: 2, breakEven: 2, run: blocksSHA})
	}
	// SHA leaves too few messages for this one, so a processor with both runs it only in tests.
	if cpu.X86.HasAVX2 {
		kernels = append(kernels, kernel{name: "AVX2", lanes: 8, breakEven: 4, run: blocksAVX2})
	}
	return kernels
}

// hasSHA asks the processor, because package cpu does not know this feature. Like that package, it obeys GODEBUG.
func hasSHA() bool {
	const featureLeaf, shaBit = 7, 1 << 29
	disabled := slices.Contains(strings.Split(os.Getenv("GODEBUG"), ","), "cpu.sha=off")
	lastLeaf, _ := cpuid(0)
	if disabled || lastLeaf < featureLeaf || !cpu.X86.HasSSSE3 {
		return false
	}
	_, features := cpuid(featureLeaf)
	return features&shaBit != 0
}
