// Package released has only tests, which hold this module to what its releases offered. They use the
// deprecated Go API as a program written against a release does. The directory testdata has data that
// releases stored; its README.md says which tests open it.
package released
