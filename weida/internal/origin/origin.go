// Package origin says how much of a message's origin counts against the size limit of its queue. The broker and
// its stores must agree on that.
package origin

// allowance covers the origin of an ordinary record, so a queue holds as many records from batches as it holds
// single messages. Anything longer counts, or a producer could fill memory and disk with origins.
const allowance = 256

// Free returns the bytes of an origin that do not count.
func Free(origin string) int { return min(len(origin), allowance) }

// Charged returns the bytes of an origin that count.
func Charged(origin string) int { return len(origin) - Free(origin) }
