// Package containers tests the container image, and the examples for Kubernetes and Compose.
package containers
