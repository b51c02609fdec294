//go:build faults && linux

// Package combined tests weir's features together. A seed draws a plan: settings, sources, sinks, and steps such as
// traffic, faults, commands and the procedures of the manual. The plan runs on the real binary, and the oracle is
// docs/reference/guarantees.md.
//
//	file        job
//	plan        the text of a plan
//	draw        the table of settings, and the plan of a seed
//	steps       the table of steps, which traffic, faults, commands, sinks and procedures implement
//	history     one run of a plan
//	site        the daemon and its commands; config writes its settings, and disk mounts its volume
//	endpoint    the HTTP server of the sinks, with its faults
//	bucket      the hand-off's bucket, and its rules
//	model       what each destination is owed, and the rules for a record that arrives
//	content     the sinks' rules and own ids, and what they change in the model
//	oracle      the rules for the status, for progress, and for the end of a history
//	balance     the rules for a sink's balance, and the baseline from which they resume
//	rules       how often each rule that a step can suspend was on
//	coverage    the settings and commands that are not drawn, with reasons
//	release     the settings that the previous release lacks
//	pairs       which features were active together
//	shrink      the removal of steps from a plan that fails
//	exits       the comparison of two releases' exit statuses: exitconfigs has the drawn and the documented
//	            configurations, exitsandbox their surroundings, and exittrial the commands
//
// A seed fixes the plan, but not the scheduling of processes. The oracle must therefore hold for every schedule: a
// step waits for a count or an observed state, and a deadline only catches a hang.
package combined
