// Package sendertest is for weir's own tests; programs use package sourcetest instead. It sends
// events from real programs through weir to real servers, while killing weir and stopping the
// server. It checks that every acked event reaches the server.
//
// To add a program, add it to senders in senders_test.go, put its configuration in deploy/examples,
// and install it in the group senders of .ci/install.
package sendertest
