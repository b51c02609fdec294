// Package fleet tests edges, hubs and the broker between them.
package fleet
