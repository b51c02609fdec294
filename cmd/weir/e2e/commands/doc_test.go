// Package commands tests weir push, the other commands and the choice of a sink, as a user meets them.
package commands
