//go:build nostamp

package command

// A release gets its commit from the linker. It leaves out the stamp, so that an archive and a checkout
// give the same bytes.
const archiveStamp = ""
