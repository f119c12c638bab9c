//go:build !linux

package agent

import "os"

// These functions are documented in file_linux.go. Elsewhere the agent relies on names and content alone.

func birthTime(*candidate) int64 { return 0 }

func currentPath(*os.File) string { return "" }

func skipHole(*os.File) int64 { return 0 }

func hasWriter(*os.File) (has, known bool) { return false, false }
