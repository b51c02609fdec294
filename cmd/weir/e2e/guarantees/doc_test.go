// Package guarantees states what the manual promises of delivery, and tests it for each way in: a push, a row of an
// outbox, and a record that is adopted from a bucket.
package guarantees
