//go:build !cluster

package weidatest

// BuildTags is used to build the binary under test.
const BuildTags = ""
