package service

import (
	"os"
	"runtime/debug"
	"strconv"
	"strings"
	"syscall"
)

// ReleaseStartPages releases memory that only startup needed: unused heap, and the executable's
// read-only pages. Most of those pages are never read again; the kernel faults the rest back in
// from the page cache.
func ReleaseStartPages() {
	debug.FreeOSMemory()
	program, err := os.Readlink("/proc/self/exe")
	maps, mapsErr := os.ReadFile("/proc/self/maps")
	if err != nil || mapsErr != nil {
		return // best effort
	}
	for line := range strings.Lines(string(maps)) {
		f := strings.Fields(line)
		isProgram := strings.HasSuffix(line, " "+program+"\n") // its path may have spaces
		if !isProgram || strings.Contains(f[1], "w") {
			continue
		}
		from, to, _ := strings.Cut(f[0], "-")
		start, err := strconv.ParseUint(from, 16, 64)
		end, endErr := strconv.ParseUint(to, 16, 64)
		if err == nil && endErr == nil {
			_, _, _ = syscall.Syscall(syscall.SYS_MADVISE, uintptr(start), uintptr(end-start), syscall.MADV_DONTNEED)
		}
	}
}
