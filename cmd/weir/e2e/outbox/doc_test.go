// Package outbox tests the outbox source against PostgreSQL, through PgBouncer in transaction mode.
package outbox
