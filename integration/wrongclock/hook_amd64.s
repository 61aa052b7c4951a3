//go:build wrongclock

#include "textflag.h"

// wrapper is called like C's clock_gettime, with the clock in DI and the result's address in SI.
TEXT wrapper<>(SB), NOSPLIT|NOFRAME, $0
	SUBQ $24, SP // this also aligns the stack for the call
	MOVQ DI, 0(SP)
	MOVQ SI, 8(SP)
	MOVQ ·clockGettime(SB), AX
	CALL AX
	CMPL 0(SP), $0 // CLOCK_REALTIME
	JNE  other
	MOVQ ·offset(SB), CX
	MOVQ (CX), CX
	MOVQ 8(SP), SI
	ADDQ CX, (SI)

other:
	ADDQ $24, SP
	RET

TEXT ·install(SB), NOSPLIT, $0
	MOVQ runtime·vdsoClockgettimeSym(SB), AX
	MOVQ AX, ·clockGettime(SB)
	LEAQ wrapper<>(SB), AX
	MOVQ AX, runtime·vdsoClockgettimeSym(SB)
	RET
