// Package sdk builds the Python and TypeScript clients, installs them outside the checkout, and runs the programs in testdata against real nodes.
package sdk
