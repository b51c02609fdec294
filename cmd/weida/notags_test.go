//go:build !cluster

package main

// buildTags is used to build the binary under test.
const buildTags = ""
