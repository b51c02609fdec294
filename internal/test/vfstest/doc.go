// Package vfstest is for weir's own tests; programs use package wab instead. Disk is an in-memory
// file system that can crash. Injector records the operations on any vfs.FS, and makes them fail,
// block or crash. Suite is the conformance test for vfs.FS.
//
// To test a protocol exhaustively, run it on a fresh Injector and Disk for k = 1, 2, … until Fired
// is empty, with Fault{Kinds: Mutating, At: k, Err: …} or Fault{Kinds: Mutating, At: k, Crash:
// true}. After each run, recover from Kill and from several images (KeepNone, KeepAll and some
// seeds), and compare the result with the acked records.
package vfstest
