// Single-threaded replacements for OpenH264's thread library and for the C++ runtime. Locks do
// nothing, and creating a thread fails: the encoder is configured to use none.

#include <stdlib.h>

#include "WelsThreadLib.h"

extern "C" {
WELS_THREAD_ERROR_CODE WelsMutexInit(WELS_MUTEX *) { return WELS_THREAD_ERROR_OK; }
WELS_THREAD_ERROR_CODE WelsMutexLock(WELS_MUTEX *) { return WELS_THREAD_ERROR_OK; }
WELS_THREAD_ERROR_CODE WelsMutexUnlock(WELS_MUTEX *) { return WELS_THREAD_ERROR_OK; }
WELS_THREAD_ERROR_CODE WelsMutexDestroy(WELS_MUTEX *) { return WELS_THREAD_ERROR_OK; }
WELS_THREAD_ERROR_CODE WelsEventOpen(WELS_EVENT *event, const char *) {
  *event = nullptr;
  return WELS_THREAD_ERROR_OK;
}
WELS_THREAD_ERROR_CODE WelsEventClose(WELS_EVENT *, const char *) { return WELS_THREAD_ERROR_OK; }
WELS_THREAD_ERROR_CODE WelsEventSignal(WELS_EVENT *, WELS_MUTEX *, int *) {
  return WELS_THREAD_ERROR_OK;
}
WELS_THREAD_ERROR_CODE WelsEventWait(WELS_EVENT *, WELS_MUTEX *, int &) {
  return WELS_THREAD_ERROR_OK;
}
WELS_THREAD_ERROR_CODE WelsEventWaitWithTimeOut(WELS_EVENT *, uint32_t, WELS_MUTEX *) {
  return WELS_THREAD_ERROR_OK;
}
WELS_THREAD_ERROR_CODE WelsMultipleEventsWaitSingleBlocking(uint32_t, WELS_EVENT *, WELS_EVENT *,
                                                            WELS_MUTEX *) {
  return WELS_THREAD_ERROR_OK;
}
WELS_THREAD_ERROR_CODE WelsThreadCreate(WELS_THREAD_HANDLE *, LPWELS_THREAD_ROUTINE, void *,
                                        WELS_THREAD_ATTR) {
  return WELS_THREAD_ERROR_GENERAL;
}
WELS_THREAD_ERROR_CODE WelsThreadSetName(const char *) { return WELS_THREAD_ERROR_OK; }
WELS_THREAD_ERROR_CODE WelsThreadJoin(WELS_THREAD_HANDLE) { return WELS_THREAD_ERROR_OK; }
WELS_THREAD_HANDLE WelsThreadSelf() { return WELS_THREAD_HANDLE(); }
WELS_THREAD_ERROR_CODE WelsQueryLogicalProcessInfo(WelsLogicalProcessInfo *info) {
  info->ProcessorCount = 1;
  return WELS_THREAD_ERROR_OK;
}
void WelsSleep(uint32_t) {}
int getpid() { return 1; }
void __cxa_pure_virtual() { abort(); }
}

// The C++ allocation functions, without exceptions.
void *operator new(size_t length) { return malloc(length); }
void *operator new[](size_t length) { return malloc(length); }
void operator delete(void *pointer) noexcept { free(pointer); }
void operator delete[](void *pointer) noexcept { free(pointer); }
void operator delete(void *pointer, size_t) noexcept { free(pointer); }
void operator delete[](void *pointer, size_t) noexcept { free(pointer); }
