// Package encryption tests encryption at rest on real processes, by searching their files.
package encryption
