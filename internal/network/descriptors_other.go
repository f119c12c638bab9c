//go:build !unix

package network

import (
	"math"
	"net"
)

func descriptorLimit() int { return math.MaxInt32 }

func descriptorOf(net.Conn) (fd int, ok bool) { return 0, false }
