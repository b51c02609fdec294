//go:build race

package wabstore_test

// stride is the distance between the operations that a fault loop tests. Under the race detector it
// tests only a sample.
const stride = 7
