// Package remedies checks that the statements and commands which Millrace's messages suggest exist and have the promised effect.
package remedies
