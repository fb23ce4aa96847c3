#!/bin/sh
# Makes lake.mp4: twelve seconds beside a lake, in three parts that begin with a key frame each.
cd "$(dirname "$0")" || exit
ffmpeg -nostdin -v error -y \
    -loop 1 -framerate 15 -t 12 -i ../images/lake.jpg \
    -f lavfi -t 12 -i 'anoisesrc=color=brown:amplitude=0.4:r=24000,tremolo=f=0.25:d=0.8' \
    -vf "crop=960:540:x='n*3.5':y=400,scale=320:180,format=yuv420p" \
    -c:v libx264 -preset veryslow -crf 34 -g 60 -keyint_min 60 -sc_threshold 0 -bf 2 \
    -c:a aac -b:a 24k -ac 1 \
    -movflags +faststart -map_metadata -1 -fflags +bitexact -flags:v +bitexact -flags:a +bitexact \
    lake.mp4
