// Package disktest is for weir's own tests; programs use package wab instead. It mirrors a
// directory through a FUSE mount that injects faults. Programs see the real files under the mount
// point, and a test can make selected operations fail, stall or transfer fewer bytes. It requires
// Linux, /dev/fuse and root.
//
//	disk, err := disktest.Mount(real, mountPoint, disktest.Options{})
//	fault := disk.Add(disktest.Fault{Ops: disktest.Read, Name: "*/seg_*", Err: syscall.EIO})
//	<-fault.Reached() // the program has hit the fault
//	fault.End()
//
// Kernel caching is off, so every read, write and lookup reaches the mount. All other behaviour
// comes from the underlying file system, so the same test can run on ext4, xfs, btrfs or tmpfs.
//
// With Options.Record the mount also tracks which writes were synced. Image then returns a state
// that a power cut could leave: all synced data and any subset of the rest (see vfstest.Disk). Data
// whose sync failed is lost, even if a later sync succeeded.
//
// The process that serves a mount must not have files under it open when it starts a child. The
// child closes them before exec, and deadlocks waiting for its suspended parent to reply. Tests
// should inspect the real directory instead.
package disktest
