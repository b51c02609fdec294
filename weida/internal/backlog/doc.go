// Package backlog keeps a queue's messages in a log, and an index of them in memory. The broker's two
// stores supply the log. docs/format.md, "A broker's journal", has the records.
//
// # The index
//
// A page stands for up to 1,024 consecutive seqs and about 1 MiB of the log. It has a bit for each live
// message, and the spans of the log that hold a copy of each. So the index takes less than a byte for a
// small message. Besides the pages, it has the attempts of live messages and the newest ids.
//
// The index can always be built from the records. A checkpoint is a copy of it in the log, and only saves
// time: Load starts from the newest one if that is intact, and from the start of the log otherwise.
//
// # Why nothing confirmed is lost
//
//	step                        a crash or a failure there leaves
//	append a message            no message, or one that was not confirmed
//	append a settlement         the message, which is delivered again
//	copy a page to the end      two copies, and replay gives the page both spans; the page forgets its
//	                            old spans only once all copies are synced
//	append a checkpoint         the previous one, which stays in the log until this one is synced
//	trim the log                a page that was settled or copied; Load clips it to what is left
//
// The log is trimmed only up to the first span of any page, or the newest checkpoint if that comes
// first. A message leaves the index only if it is settled, if the log has been read past its place
// without finding it, or if replay finds it resent under the same id.
package backlog
