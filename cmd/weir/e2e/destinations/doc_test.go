// Package destinations tests what real servers and receivers get, also compared with the previous release.
package destinations
