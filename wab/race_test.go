//go:build race

package wab_test

// stride makes the fault loops test only every 11th operation, because the race detector is about
// ten times slower. make crash tests all of them, without the detector.
const stride = 11
