// Package operations tests the status, its advice, the runbook, replay and the deployment files.
package operations
