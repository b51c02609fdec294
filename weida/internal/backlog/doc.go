// Package backlog keeps a queue's messages in a log, and an index of them in memory. The broker's two
// stores supply the log. That is one like weir's under queues/, or a cluster's stream.
//
// # The records
//
// Numbers are unsigned varints, ids have 32 bytes, and labels are length-prefixed strings. The first byte
// is the kind:
//
//	7  seq, attempts, id, key, four labels, body length, up to 1 MiB of the body
//	                          a message, or a copy of one; the key detects duplicates
//	8  the same, five labels  the fifth is the envelope of a record that came in a batch
//	1  as 7 without key       written by d0e41e2
//	2  seq, more of the body  continues the preceding record
//	3  seq, attempts          a delivery is about to be sent
//	4  seq                    the message is settled
//	5  (seq, key)…            keys of settled messages
//	6  seq, version, [part]   no later message has a lower seq
//	6  seq, version, 0, (seq, Unix time in seconds)…
//	                          the same, and when the messages from each seq on arrived
//	9  seq, lost, acknowledged
//	                          how many messages were ever lost to damage, and how many of those an
//	                          operator has acknowledged; no later message has a lower seq
//
// A time precedes the first message of each second, and the times of all live messages follow each
// checkpoint. They serve only to show the oldest message's age, and earlier releases ignore them.
//
// A record of kind 9 exists only after a loss. A settlement of each lost message follows it, so that no
// later replay counts that message again, and it is repeated after each checkpoint.
//
// A checkpoint is written after about 32 MiB of records and at a clean stop. It is split over consecutive
// records of kind 6, where earlier releases ignore it:
//
//	part        version, number from 0, count of parts, CRC-32 (IEEE) of the whole, up to 256 KiB of it
//	checkpoint  offset, count, page…, count, (seq, attempts)…, then (seq, key)… of unsettled messages
//	page        first seq, last minus first (below 1,024), messages, their bytes, 1 if that is an estimate,
//	            from version 2 the bytes of origins that this leaves out,
//	            a number for each 64 seqs with a bit for each message (unless all are set), count, span…
//	span        segment and index of its first record, the same of its last, offset
//
// Offsets estimate the bytes written before a place, and guide compaction. In a cluster, a place is a
// stream sequence and 0. The newest checkpoint's place is the cursor's mark, or in a cluster the header
// Weida-Checkpoint of the newest message with records.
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
