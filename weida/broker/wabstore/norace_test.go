//go:build !race

package wabstore_test

// stride is the distance between the operations that a fault loop tests.
const stride = 1
