// Package released has only tests. They use the deprecated Go API as a program written against an
// earlier release does, and check that it still behaves as it did.
package released
