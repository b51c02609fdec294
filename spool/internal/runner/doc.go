// Package runner calls a program's function for a drain. Unlike a request to a server, such a call cannot be ended
// from outside, and can kill the process. The runner owns the running calls; the drain owns retries, order and parking.
//
// # Calls
//
//	a call is    from                                its slot    its record
//	timely       its start                           is taken    waits for the result
//	late         the timeout; this is logged         is taken    waits for the result
//	hung         two timeouts                        is taken    is parked, and waits there for the result
//	abandoned    ten timeouts, unless it has a key   is free     is called again; the first success counts
//
// A call can outlast the attempt (the call of Deliver) that began it. The attempt then defers the record, which is no
// failure, and a later attempt collects the result. An attempt with several records does so after half a second, so
// that a slow call delays no other record.
//
// # Deaths
//
// A journal notes the running calls; noting.go says which. A note that is still there at the next start counts as a
// death of the process during that call, unless the program had announced it; see exit.go. The record is then a
// suspect. Any return of the function clears its count, and a death that no call has caused lowers every count.
//
//	deaths       the record
//	0 or 1       is called as usual
//	2 or 3       is called while no other timely call runs
//	4 or more    is parked first, for a time that grows with each death
//
// A record during whose lone call the process has died is a killer. While there is one, every suspect is called alone,
// and is parked first for a time that grows with the number of killers. Each death begins all delays again.
//
// The shared delay ends at 30 minutes, or 11 for a suspect that is no killer. Records without a count do not wait,
// unless they have the order key of a parked record.
//
// Kills with another cause, such as a liveness probe during an outage, do not make the counts grow without end: a count
// grows only if the program has outlived the record's delay. Delivery resumes within about a minute of the last kill.
//
// A death never makes a dead letter, because a program that is often killed looks the same. With a concurrency of
// 1, parking would change the order, so all calls pause instead; see pause.go.
package runner
