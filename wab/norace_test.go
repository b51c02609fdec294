//go:build !race

package wab_test

// stride is 1 without the race detector, so the fault loops test every operation.
const stride = 1
