//! Draws a page in shades of grey for OCR. Only images and shapes that may be letters are drawn, so
//! no complete renderer is needed.

use ab_glyph_rasterizer::{Rasterizer, point};
use hayro_interpret::font::{Glyph, GlyphRun};
use hayro_interpret::hayro_syntax::page::Page;
use hayro_interpret::kurbo::{Affine, BezPath, PathEl, Point, Rect, Shape, flatten};
use hayro_interpret::{
    BlendMode, ClipPath, Device, DrawMode, DrawProps, Image, ImageData, ImageDrawProps,
    InterpreterCache, LumaData, Paint, SoftMask, TransformExt,
};

use super::content::interpret;

/// A little more than an A4 page at 300 dots per inch.
const PIXELS_MAX: f64 = 12e6;
/// tesseract refuses an image with a side of more than 32,767 pixels.
const SIDE_MAX: f64 = 30e3;

/// How to draw a page.
#[derive(Clone, Copy)]
pub(super) struct Scan {
    /// Pixels per point.
    pub scale: f64,
    /// Whether the glyphs are drawn too, because they cannot be decoded.
    pub with_glyphs: bool,
}

pub(super) struct Drawn {
    /// The image as a portable grey map.
    pub pgm: Vec<u8>,
    pub is_damaged: bool,
}

pub(super) fn draw<'a>(page: &Page<'a>, cache: &InterpreterCache<'a>, scan: Scan) -> Drawn {
    let (width, height) = page.render_dimensions();
    let (width, height) = (f64::from(width), f64::from(height));
    let scale_max = (PIXELS_MAX / (width * height))
        .sqrt()
        .min(SIDE_MAX / width.max(height));
    let scale = scan.scale.max(1.0).min(scale_max);
    let bounds = Rect::new(0.0, 0.0, width * scale, height * scale).expand();
    let mut canvas = Canvas {
        pixels: vec![u8::MAX; bounds.area() as usize],
        bounds,
        with_glyphs: scan.with_glyphs,
    };
    let transform = Affine::scale(scale) * page.initial_transform(true).to_kurbo();
    let is_damaged = interpret(page, cache, transform, &mut canvas);
    let header = format!("P5\n{} {}\n255\n", bounds.x1, bounds.y1);
    Drawn {
        pgm: [header.as_bytes(), &canvas.pixels].concat(),
        is_damaged,
    }
}

struct Canvas {
    pixels: Vec<u8>,
    bounds: Rect,
    with_glyphs: bool,
}

/// The grey or RGB samples of an image or a mask, stretched over the unit square.
struct Plane<'d> {
    data: &'d [u8],
    width: u32,
    height: u32,
    is_rgb: bool,
}

impl<'d> Plane<'d> {
    fn new(data: &'d [u8], width: u32, height: u32) -> Self {
        Self {
            data,
            width,
            height,
            is_rgb: false,
        }
    }

    fn of(image: &'d LumaData) -> Self {
        Self::new(&image.data, image.width, image.height)
    }

    fn at(&self, u: f64, v: f64) -> u32 {
        let (x, y) = (u * self.width as f64, v * self.height as f64);
        let (at, data) = (y as usize * self.width as usize + x as usize, self.data);
        match self.is_rgb {
            true => {
                (data[3 * at] as u32 + 2 * data[3 * at + 1] as u32 + data[3 * at + 2] as u32) / 4
            }
            false => data[at] as u32,
        }
    }
}

fn grey(paint: &Paint<'_>) -> u8 {
    match paint {
        Paint::Color(colour) => colour.to_rgba().to_rgba8()[1],
        Paint::Pattern(_) => 0,
    }
}

impl Canvas {
    /// Paints the area to which `place` maps the unit square.
    fn paint(&mut self, place: Affine, colour: &Plane<'_>, mask: Option<&Plane<'_>>) {
        let area = place.transform_rect_bbox(Rect::new(0.0, 0.0, 1.0, 1.0));
        let area = area.expand().intersect(self.bounds);
        if area.is_zero_area() {
            return;
        }
        let inverse = place.inverse();
        let [du, dv, ..] = inverse.as_coeffs();
        for y in area.y0 as usize..area.y1 as usize {
            let Point { x: mut u, y: mut v } = inverse * Point::new(area.x0 + 0.5, y as f64 + 0.5);
            let row = &mut self.pixels[y * self.bounds.x1 as usize..];
            for pixel in &mut row[area.x0 as usize..area.x1 as usize] {
                if let (0.0..1.0, 0.0..1.0) = (u, v) {
                    let alpha = mask.map_or(255, |mask| mask.at(u, v));
                    *pixel =
                        ((colour.at(u, v) * alpha + *pixel as u32 * (255 - alpha)) / 255) as u8;
                }
                (u, v) = (u + du, v + dv);
            }
        }
    }

    /// Fills a path with black.
    fn fill(&mut self, path: &BezPath) {
        let area = path.bounding_box().inflate(1.0, 1.0).expand();
        if !(area.overlaps(self.bounds) && area.area() < PIXELS_MAX) {
            return;
        }
        let (width, height) = (area.width() as usize, area.height() as usize);
        let mut rasterizer = Rasterizer::new(width, height);
        let local = |to: Point| point((to.x - area.x0) as f32, (to.y - area.y0) as f32);
        let (mut start, mut last) = (point(0.0, 0.0), point(0.0, 0.0));
        flatten(path.iter().chain([PathEl::ClosePath]), 0.2, |element| {
            let next = match element {
                PathEl::LineTo(to) => local(to),
                _ => start,
            };
            rasterizer.draw_line(last, next);
            last = next;
            if let PathEl::MoveTo(to) = element {
                (start, last) = (local(to), local(to));
            }
        });
        let mut mask = vec![0; width * height];
        rasterizer.for_each_pixel(|at, coverage| mask[at] = (coverage * 255.0) as u8);
        let mask = Plane::new(&mask, width as u32, height as u32);
        self.paint(
            Affine::map_unit_square(area),
            &Plane::new(&[0], 1, 1),
            Some(&mask),
        );
    }
}

impl<'a> Device<'a> for Canvas {
    fn draw_image(&mut self, image: Image<'a, '_>, props: ImageDrawProps<'a>) {
        let place = props
            .transform
            .pre_scale_non_uniform(image.width().into(), image.height().into());
        match image {
            Image::Stencil(image) => image.with_stencil(
                |mask, paint| {
                    self.paint(
                        place,
                        &Plane::new(&[grey(paint)], 1, 1),
                        Some(&Plane::of(&mask)),
                    );
                },
                None,
            ),
            Image::Raster(image) => image.with_rgba(
                |image, mask| {
                    let colour = match &image {
                        ImageData::Luma(image) => Plane::of(image),
                        ImageData::Rgb(image) => Plane {
                            is_rgb: true,
                            ..Plane::new(&image.data, image.width, image.height)
                        },
                    };
                    self.paint(place, &colour, mask.as_ref().map(Plane::of).as_ref());
                },
                None,
            ),
        }
    }

    fn draw_glyph_run(&mut self, run: &GlyphRun<'_, 'a>, props: DrawProps<'a>, mode: &DrawMode) {
        if !self.with_glyphs || matches!(mode, DrawMode::Invisible) {
            return;
        }
        for placed in run.glyphs() {
            match &**placed {
                Glyph::Outline(glyph) => {
                    self.fill(&(props.transform * placed.transform() * glyph.outline()));
                }
                Glyph::Type3(glyph) => {
                    glyph.interpret(self, props.transform, placed.transform(), &props.paint);
                }
            }
        }
    }

    fn draw_path(&mut self, path: &BezPath, props: DrawProps<'a>, mode: &DrawMode) {
        if matches!(mode, DrawMode::Stroke(_)) || grey(&props.paint) > 180 {
            return;
        }
        // A large, simple shape is a background, which would hide the letters.
        let path = props.transform * path;
        if path.elements().len() > 20 || path.bounding_box().size().max_side() < 150.0 {
            self.fill(&path);
        }
    }

    fn push_clip_path(&mut self, _: &ClipPath) {}
    fn pop_clip(&mut self) {}
    fn push_transparency_group(
        &mut self,
        _: f32,
        _: Option<SoftMask<'a>>,
        _: BlendMode,
        _: bool,
        _: bool,
    ) {
    }
    fn pop_transparency_group(&mut self) {}
}
