package geometry

const (
	// pointGeoHash is the length of a point's geohash if none is requested.
	pointGeoHash = 20
	// maxGeoHash bounds the requested length.
	maxGeoHash = 100
)

var world = Box{XY{-180, -90}, XY{180, 90}}

// AppendGeoHash appends the geohash of the center of box. If length is not positive, it is that of the smallest cell that contains the whole box.
func AppendGeoHash(dst []byte, box Box, length int64) ([]byte, error) {
	switch {
	case !world.covers(box):
		return dst, invalidArgument("a geohash requires longitudes and latitudes in degrees, but the geometry extends from (%v %v) to (%v %v)", box.Min.X, box.Min.Y, box.Max.X, box.Max.Y)
	case length > maxGeoHash:
		return dst, invalidArgument("a geohash can have at most %d characters", maxGeoHash)
	case length <= 0:
		length = enclosingLength(box)
	}
	const alphabet = "0123456789bcdefghjkmnpqrstuvwxyz"
	center := [2]float64{middle(box.Min.X, box.Max.X), middle(box.Min.Y, box.Max.Y)}
	low, high := [2]float64{-180, -90}, [2]float64{180, 90}
	axis := 0
	for range length {
		digit := 0
		for range 5 {
			digit <<= 1
			if mid := middle(low[axis], high[axis]); center[axis] >= mid {
				digit, low[axis] = digit|1, mid
			} else {
				high[axis] = mid
			}
			axis = 1 - axis
		}
		dst = append(dst, alphabet[digit])
	}
	return dst, nil
}

func middle(low, high float64) float64 { return low + float64((high-low)/2) }

// enclosingLength returns the length of the longest geohash whose cell contains box without touching it.
func enclosingLength(box Box) int64 {
	if box.Min == box.Max {
		return pointGeoHash
	}
	from, to := [2]float64{box.Min.X, box.Min.Y}, [2]float64{box.Max.X, box.Max.Y}
	low, high := [2]float64{-180, -90}, [2]float64{180, 90}
	for bits := range int64(5 * maxGeoHash) {
		axis := bits % 2
		switch mid := middle(low[axis], high[axis]); {
		case from[axis] > mid:
			low[axis] = mid
		case to[axis] < mid:
			high[axis] = mid
		default:
			return bits / 5
		}
	}
	return maxGeoHash
}
