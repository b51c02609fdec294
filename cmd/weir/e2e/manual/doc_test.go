// Package manual tests that the manual's commands work, and that what it names exists.
package manual
