//go:build !amd64 || purego

package batchhash

func supportedKernels() []kernel { return nil }
